"""A real ext4 file system in a file, whose power a test can cut. It needs root and loop devices.

It does not model torn sectors, or a drive that lies about a flush.
"""

import fcntl
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.waiting import block_until

_EXT4_IOC_SHUTDOWN = 0x8004587D
_WITHOUT_FLUSH = (2).to_bytes(4, sys.byteorder)
_OPTIONS = "loop,data=writeback,noauto_da_alloc,commit=600"
"""With these, ext4 does not make up for a sync that a program forgets."""


class DiskImage:
    def __init__(self, folder: Path) -> None:
        """Mounts a new image on `folder`. Skips the test if that is not possible."""
        folder.mkdir(parents=True)
        self.folder, self._image = folder, folder.resolve().with_suffix(".ext4")
        try:
            subprocess.run(["mkfs.ext4", "-q", self._image, "512M"], capture_output=True, check=True)
            self._mount()
        except (subprocess.CalledProcessError, FileNotFoundError) as error:
            pytest.skip(f"power cuts need root, loop devices and mkfs.ext4 ({error})")
        (folder / "lost+found").rmdir()

    def _mount(self) -> None:
        subprocess.run(["mount", "-o", _OPTIONS, self._image, self.folder], check=True)

    def power_off(self) -> None:
        """Loses all that is not synced. Every later write fails."""
        root = os.open(self.folder, os.O_RDONLY)
        try:
            number = os.fstat(root).st_dev
            source = Path("/sys/dev/block", f"{os.major(number)}:{os.minor(number)}", "loop/backing_file")
            if not self._image.samefile(source.read_text().rstrip()):
                pytest.fail(f"{self.folder} is on another file system, which must not be shut down")
            fcntl.ioctl(root, _EXT4_IOC_SHUTDOWN, _WITHOUT_FLUSH)
        finally:
            os.close(root)

    def power_on(self) -> None:
        """Mounts the image again, once the killed processes have released it."""
        block_until(lambda: subprocess.run(["umount", self.folder], capture_output=True, check=False).returncode == 0)
        self._mount()

    def close(self) -> None:
        subprocess.run(["umount", "--lazy", self.folder], check=True)
        self._image.unlink()
