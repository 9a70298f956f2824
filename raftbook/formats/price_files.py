"""The public names for reading prices from files. The code is in extras/files/prices/."""

from raftbook.extras.files.prices.recording import Recording, is_price_file, read_recording
from raftbook.extras.files.prices.symbols import assets_of

__all__ = ["Recording", "assets_of", "is_price_file", "read_recording"]
