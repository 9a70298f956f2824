"""Builds a printable HTML sheet with a card per person: a link to the trading page, and its QR code."""

from collections.abc import Iterable
from html import escape
from typing import Final
from urllib.parse import urlencode

import segno

from raftbook.extras.classroom.people import Person
from raftbook.security.signing import ApiKey, format_key

FIRST_LINES: Final = '<!doctype html>\n<meta name="generator" content="raftbook account import">\n'
"""The first lines of every generated sheet. They mark a file as ours, so that it may be overwritten."""

_HEAD: Final = """\
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>raftbook: cards</title>
<style>
body { display: grid; grid-template-columns: 1fr 1fr; max-width: 190mm; margin: auto; font: 9pt/1.35 sans-serif; }
article { display: flex; align-items: center; gap: 2mm; padding: 3mm; border: 1px dashed #999; break-inside: avoid; }
svg { flex: none; width: 42mm; height: 42mm; }
h2, p { margin: 0 0 1.5mm; overflow-wrap: anywhere; }
h2 { font-size: 12pt; }
a { font: 6.5pt/1.2 monospace; color: inherit; text-decoration: none; word-break: break-all; display: block; }
</style>
"""
_MASK: Final = 2
"""A fixed QR mask. Any mask suits a random key, and searching for the best one takes most of the time."""


def link_of(page_url: str, account: str, key: ApiKey | None) -> str:
    """Returns a person's link. The key is in the fragment, which browsers never send. frame/link.js reads it."""
    fields = {"account": account} if key is None else {"account": account, "key": format_key(key)}
    return f"{page_url.rstrip('/')}/#{urlencode(fields)}"


def sheet_of(cards: Iterable[tuple[Person, str]]) -> str:
    """Returns a self-contained HTML page with a card for each (person, link)."""
    return FIRST_LINES + _HEAD + "".join(_card(person, link) for person, link in cards)


def _card(person: Person, link: str) -> str:
    code = segno.make_qr(link, error="M", mask=_MASK).svg_inline(omitsize=True, light="#fff")
    detail = "" if person.detail in ("", person.name) else f"<p>{escape(person.detail)}</p>"
    return (
        f'<article>{code}<div><h2 dir="auto">{escape(person.name)}</h2>{detail}'
        f"<p>Account <b>{escape(person.account)}</b></p><p>Scan the code to trade. Keep this card to yourself.</p>"
        f'<a href="{escape(link)}">{escape(link)}</a></div></article>\n'
    )
