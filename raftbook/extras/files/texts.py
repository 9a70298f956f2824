"""Finds the encoding of a file that a user has saved. Pure."""

lazy import chardet

_USUAL = ("ascii", "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "cp1252")
"""With more candidates, chardet misreads short lists of names."""


def encoding_of(data: bytes) -> str:
    return chardet.detect(data, max_bytes=len(data) or 1, include_encodings=_USUAL)["encoding"] or "cp1252"
