"""Compiles the engine with mypyc, where a wheel is built: the same Python source, as extension modules.

    pip install .       compiles if there is a C compiler; else it installs the Python modules as they are
    pip install -e .    never compiles
    make compiled       compiles into this checkout, which then runs the extension modules and not the sources
    make lint           only asks mypyc whether it takes the sources

RAFTBOOK_COMPILED=1 fails where it cannot compile, and RAFTBOOK_COMPILED=0 does not compile. `pip install -v .` says
what was done.
"""

import atexit
import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

MARK: Final = "# Compiled with mypyc.\n"
"""The first line of each file to compile. They become one library, in which calls are those of C."""

HOT: Final = (
    *("account", "event_bytes", "event_writer", "exchange", "executor", "order", "order_commands"),
    *("name_cache", "price_level", "recorder", "request", "state_reads", "terms"),
)
"""The modules in which the state machine spends most of its time. Only they are compiled with -O2."""

_SHIM_GROUPS: Final = 12
_DECLARATIONS: Final = "__native_internal_raftbook.h"
_UNOPTIMIZED: Final = re.compile(r"^extern (?=char \w+__top_level__\(|PyObject \*CPyPy_)", re.MULTILINE)
"""Declarations of the functions that run once for a module, and of those that take a call from interpreted code."""

SWITCH: Final = "RAFTBOOK_COMPILED"

TYPES: Final = (
    "--config-file=",
    f"--cache-dir={os.devnull}",
    "--follow-imports=silent",
    "--disable-error-code=import-untyped",
)
"""Options of mypy. `make types` checks all types. mypyc needs only those of the compiled files."""

C_OPTIONS: Final = (
    "-Wno-error",  # Other compilers have other warnings.
    "-fvisibility=hidden",  # Calls go straight to the function: within the library,
    "-fno-plt",  # and out of it.
    "-fwrapv",  # Python's own options have these two, but $CFLAGS replaces them.
    "-DNDEBUG",
)


def sources(root: Path) -> list[str]:
    """The files to compile, relative to `root`."""
    files = sorted((root / "raftbook").rglob("*.py"))
    return [str(file.relative_to(root)) for file in files if file.read_text(encoding="utf-8").startswith(MARK)]


def translate(root: Path, folder: str) -> list[Any]:
    """Writes the C files into `folder`, and returns their extensions. It exits if mypyc refuses a source."""
    from mypyc.build import mypycify  # noqa: PLC0415 (installed only where something is compiled)

    os.chdir(root)
    # Level 2 for all takes half as long again to compile, and a cluster is no faster with it.
    options: dict[str, Any] = {"opt_level": "1", "debug_level": "0", "multi_file": True, "group_name": "raftbook"}
    return mypycify([*TYPES, *sources(root)], target_dir=folder, **options)


def build(root: Path, folder: Path) -> list[Path]:
    """Compile into `folder`, and return the extension modules there. Takes some minutes."""
    # Imported here: they are installed only where something is compiled.
    from setuptools import Distribution  # type: ignore[import-untyped]  # noqa: PLC0415
    from setuptools.command.build_ext import build_ext  # type: ignore[import-untyped]  # noqa: PLC0415

    class ParallelBuild(build_ext):  # type: ignore[misc]
        """Compiles as many C files at a time as there are processors. setuptools compiles one after the other."""

        def build_extensions(self) -> None:
            compile_files = self.compiler.compile
            header = _precompile_header(compile_files, self.extensions[0], Path(self.build_temp), quick)

            def compile_file(file: str, options: dict[str, Any]) -> list[str]:
                is_run_time = Path(file).parent == header.parent and not Path(file).name.startswith("__native")
                before, after = ([], []) if is_run_time else (["-include", str(header)], quick)
                if file.endswith(tuple(f"___{name}.c" for name in HOT)):
                    # Without the header: gcc crashes if that was compiled at another level.
                    before, after = [], ["-O2"]
                options = options | {"extra_preargs": before, "extra_postargs": [*options["extra_postargs"], *after]}
                objects: list[str] = compile_files([file], **options)
                return objects

            def compile_in_parallel(files: list[str], **options: Any) -> list[str]:
                with ThreadPoolExecutor(os.cpu_count()) as workers:
                    return [*chain.from_iterable(workers.map(lambda file: compile_file(file, options), files))]

            self.compiler.compile = compile_in_parallel
            super().build_extensions()

    os.environ["CC"] = compiler = find_compiler() or "cc"
    # clang is slower than gcc, and its slowest steps gain little here. gcc's -Og would cost a node 4 %.
    quick, unoptimized = ["-mllvm", "-fast-isel", "-Xclang", "-disable-lifetime-markers"], "optnone"
    if not _can_compile(shlex.join([*shlex.split(compiler), *quick])):  # Only clang has these options.
        quick, unoptimized = [], 'optimize("O0")'
    with TemporaryDirectory() as temporary:
        library, *shims = translate(root, temporary)
        declarations = Path(temporary, _DECLARATIONS)
        text, count = _UNOPTIMIZED.subn(f"extern __attribute__(({unoptimized})) ", declarations.read_text())
        assert count > len(shims), "mypyc names its functions differently"
        declarations.write_text(text)
        groups = _join_shims(shims)
        extensions = [library, *(group[0] for group in groups)]
        for extension in extensions:
            extension.extra_compile_args = [*extension.extra_compile_args, *C_OPTIONS]
            extension.include_dirs = library.include_dirs
        command = ParallelBuild(Distribution({"name": "raftbook", "ext_modules": extensions}))
        command.build_lib = str(folder)
        command.build_temp = temporary
        command.parallel = True  # The extension modules too.
        command.ensure_finalized()
        command.run()
    modules = {extension.name: Path(command.get_ext_fullpath(extension.name)) for extension in (library, *shims)}
    for built, *others in groups:
        for shim in others:
            modules[shim.name].parent.mkdir(parents=True, exist_ok=True)
            modules[shim.name].unlink(missing_ok=True)  # A running process may have loaded it.
            shutil.copy(modules[built.name], modules[shim.name])
    return [*modules.values()]


def _join_shims(shims: list[Any]) -> list[list[Any]]:
    """Returns groups of shims. It merges a group's sources into its first shim, which is later copied for the others.

    A shim is the small extension module that loads one module from the library. Its function has the last part of that
    module's name, so equal names go into different groups.
    """
    by_name = sorted(shims, key=lambda shim: Path(shim.sources[0]).name)
    groups = [by_name[first::_SHIM_GROUPS] for first in range(_SHIM_GROUPS)]
    for group in groups:
        code = "".join(Path(shim.sources[0]).read_text() for shim in group)
        Path(group[0].sources[0]).write_text(re.sub(r".*PyInit___init__.*", "", code))  # Only Windows needs that one.
    return groups


def _precompile_header(compile_files: Callable[..., list[str]], library: Any, folder: Path, options: list[str]) -> Path:
    """Compiles the declarations of Python and of the library once, and returns the header that stands for them.

    Otherwise each of 170 C files would parse them again. gcc and clang both look for HEADER.gch.
    """
    header = folder / "declarations.c"  # setuptools compiles no file whose name ends in .h.
    header.write_text(f'#include "{_DECLARATIONS}"\n')
    (compiled,) = compile_files(
        [str(header)],
        output_dir=str(folder),
        include_dirs=library.include_dirs,
        extra_preargs=["-x", "c-header"],
        extra_postargs=[*library.extra_compile_args, *options],
    )
    Path(compiled).rename(f"{header}.gch")
    return header


def find_compiler() -> str | None:
    """$CC, or the compiler that built Python, or a usual one; but only if it works with Python's headers."""
    commands = [os.environ["CC"]] if os.environ.get("CC") else [sysconfig.get_config_var("CC"), "cc", "clang"]
    return next((command for command in commands if command and _can_compile(command)), None)


def _can_compile(command: str) -> bool:
    compiler = shlex.split(command)
    if shutil.which(compiler[0]) is None:
        return False
    check = [*compiler, f"-I{sysconfig.get_path('include')}", "-fsyntax-only", "-xc", "-"]
    found = subprocess.run(check, input=b"#include <Python.h>", capture_output=True, check=False)  # noqa: S603 (a compiler)
    return found.returncode == 0


class CompiledHook(BuildHookInterface[Any]):
    """Puts the extension modules into a wheel."""

    def dependencies(self) -> list[str]:
        """mypyc, and those run-time dependencies that the compiled modules import, for their types."""
        self._require_supported_python()
        if self._reason_not_to_compile():
            return []
        root = Path(self.root)
        code = "\n".join((root / source).read_text() for source in sources(root))
        imported = set(re.findall(r"^ *(?:from|import) (\w+)", code, re.MULTILINE))
        pyproject = self.metadata.config
        requirements: list[str] = pyproject["project"]["dependencies"]
        typed = [name for name in requirements if re.split(r"[^\w-]", name)[0].replace("-", "_") in imported]
        return [*pyproject["dependency-groups"]["compiler"], *typed]

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._require_supported_python()
        if version == "editable":
            return
        reason = self._reason_not_to_compile() or self._compile(build_data)
        if not reason:
            self.app.display_success("raftbook: the engine is compiled.")
        elif os.environ.get(SWITCH) == "1":
            self.app.abort(f"raftbook: {SWITCH}=1 requires a compiled engine, but {reason}.")
        else:
            self.app.display_warning(f"raftbook: installing the Python modules as they are, because {reason}.")

    def _require_supported_python(self) -> None:
        """Pip checks this only after the build, which takes minutes."""
        project, python = self.metadata.core, ".".join(map(str, sys.version_info[:3]))
        if not project.python_constraint.contains(python):
            versions = re.findall(r"Python :: (3\.\d+)", " ".join(project.classifiers))
            self.app.abort(
                f"raftbook: this is Python {python}, and raftbook needs {versions[0]} or newer. Create the "
                f"virtual environment with such a version, for example: python{versions[-1]} -m venv --clear venv"
            )

    def _reason_not_to_compile(self) -> str:
        """Empty if there is none."""
        setting = os.environ.get(SWITCH, "")
        if setting not in ("", "0", "1"):
            raise ValueError(f"{SWITCH} is {setting!r}; set it to 1 to require a compiled engine, or to 0 for none")
        if setting == "0":
            return f"{SWITCH}=0 asks for it"
        if sys.platform == "win32":
            return "the engine is not compiled on Windows"
        if find_compiler() is None:
            return "there is no working C compiler with the headers of Python (Debian: apt-get install gcc libc6-dev)"
        return ""

    def _compile(self, build_data: dict[str, Any]) -> str:
        """Compile in another process, so that a failure does not end this one. Returns why it failed, or nothing."""
        temporary = TemporaryDirectory()
        atexit.register(temporary.cleanup)  # The wheel is written after this hook.
        command = [sys.executable, "hatch_build.py", temporary.name]
        if subprocess.run(command, cwd=self.root, stdout=sys.stderr, check=False).returncode:  # noqa: S603 (this file)
            return "compiling it failed with the errors above"
        folder = Path(temporary.name)
        modules = folder.rglob("*.so")
        build_data["pure_python"] = False
        build_data["infer_tag"] = True
        build_data["force_include"] |= {str(module): str(module.relative_to(folder)) for module in modules}
        return ""


if __name__ == "__main__" and sys.argv[1] == "--check":
    with TemporaryDirectory() as unused:
        translate(Path(__file__).resolve().parent, unused)
elif __name__ == "__main__":
    for module in build(Path(__file__).resolve().parent, Path(sys.argv[1]).resolve()):
        print(module)  # noqa: T201 (says what was built)
