"""FIX messages as text with `|` between the fields. It shares no code with the interface."""

import re
from datetime import UTC, datetime


def stamp(time_s: float) -> str:
    return f"{datetime.fromtimestamp(time_s, UTC):%Y%m%d-%H:%M:%S.%f}"[:-3]


def wire(fields: str, version: str = "FIX.4.4") -> bytes:
    body = f"{fields}|".replace("|", "\x01")
    data = f"8={version}\x019={len(body)}\x01{body}".encode("latin-1")
    return data + b"10=%03d\x01" % (sum(data) % 256)


def texts_of(data: bytes) -> list[str]:
    """Each message from its MsgType on, without CompIDs and SendingTime. Checks lengths and checksums."""
    bodies = re.findall(r"8=FIX\.4\.4\|9=\d+\|(.*?)\|10=\d{3}\|", data.decode("latin-1").replace("\x01", "|"))
    assert b"".join(map(wire, bodies)) == data
    return [re.sub(r"\|(49|56|52)=[^|]*", "", body) for body in bodies]


def has(text: str, wanted: str) -> bool:
    """Whether the message has all these fields."""
    return {*wanted.split("|")} <= {*text.split("|")}
