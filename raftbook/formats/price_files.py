"""The public names for reading prices from files. The code is in extras/files/prices/."""

from raftbook.extras.files.prices import Recording, assets_of, is_price_file, read_recording

__all__ = ["Recording", "assets_of", "is_price_file", "read_recording"]
