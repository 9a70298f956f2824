"""What logs and messages show of a URL."""

import json

import pytest

from raftbook.security.redaction import redacted
from raftbook.security.signing import ApiKey, format_key
from raftbook.vocabulary.types import Role

KEY = format_key(ApiKey(Role.READ, "reader01", bytes(range(32))))


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("http://127.0.0.1:8101", "http://127.0.0.1:8101"),
        ("https://[::1]:8101/v1/book/ACME", "https://[::1]:8101/v1/book/ACME"),
        ("http://a:1,https://me:SECRET@b:2,http://c:3/", "http://a:1,https://…@b:2,http://c:3/"),
        ("http://h:1?a=SEC,RET,http", "http://h:1?a=…"),
        ("http://127.0.0.1:8101?key=SECRET", "http://127.0.0.1:8101?key=…"),
        ("'http://127.0.0.1:8101/?key=SECRET' is no URL", "'http://127.0.0.1:8101/?key=…' is no URL"),
        ("(http://h:1/?a=SECRET&depth=5&SECRET#SECRET).", "(http://h:1/?a=…&depth=…&…#…)."),
        ("http://h:1/#SECRET", "http://h:1/#…"),
        ("http://me:SECRET@h:1/v1", "http://…@h:1/v1"),
        ("http://SECRET@h:1", "http://…@h:1"),
        ("http://me:SEC/RET@h:1", "http://…@h:1"),
        ("http://me:SEC@SECRET@h:1", "http://…@h:1"),
        ("http://me:SEC?RET@h:1", "http://…"),
        ("http://h:1/?key=SEC@RET", "http://…"),
        ("http://me:SECRET", "http://me:…"),
        ("http://me:SECRET/path", "http://me:…/path"),
        (
            '127.0.0.1:5 - "WebSocket /v1/stream?token=SECRET" [accepted]',
            '127.0.0.1:5 - "WebSocket /v1/stream?token=…" [accepted]',
        ),
        ("/v1/stream%3Ftoken%3DSECRET", "/v1/stream%3F…"),
        ("/v1/stream%3Ftoken=SECRET", "/v1/stream%3Ftoken=…"),
        ("GET /v1/stream?SECRET HTTP/1.1", "GET /v1/stream?… HTTP/1.1"),
        ("did you mean n1? say so: a=b", "did you mean n1? say so: a=b"),
        ("sign the path?query as sent", "sign the path?query as sent"),
        ("no. 7 # of 9 and/or more", "no. 7 # of 9 and/or more"),
        (f"key {KEY} was shown", "key rb_read_reader01_… was shown"),
        (f"/v1/keys/{KEY}", "/v1/keys/rb_read_reader01_…"),
    ],
)
def test_secret_parts_of_a_url_are_redacted(text: str, shown: str):
    assert redacted(text) == shown


def test_a_redacted_json_line_is_still_valid_json():
    line = json.dumps({"event": 'WebSocket "/v1/stream?token=SÉCRET"', "path": "/a?b=SECRET", "next": "x\n//y:SECRET"})
    shown = json.loads(redacted(line))
    assert shown == {"event": 'WebSocket "/v1/stream?token=…"', "path": "/a?b=…", "next": "x\n//y:…"}


@pytest.mark.parametrize("piece", ["/", "//", "?", "a@", "rb_", "rb_read_a", "=&", ":", "%3", ","])
def test_redaction_of_long_garbage_runs_in_linear_time(piece: str):
    """This is done at once; a step for each pair of characters would take minutes."""
    redacted(piece * (1 << 17))
    redacted("/" + piece * (1 << 17))
