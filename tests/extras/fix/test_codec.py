import contextlib
import random

import pytest

from raftbook.extras.fix.codec import codec
from raftbook.extras.fix.codec.codec import FieldError, GarbledError, Reader, TooLongError, parse, time_text
from raftbook.vocabulary.types import Number
from tests.support.fix_text import wire
from tests.tiers import seeds


def read_all(*pieces: bytes) -> list[str]:
    reader, found = Reader(), []
    for piece in pieces:
        reader.feed(piece)
        while True:
            with contextlib.suppress(GarbledError):
                if (message := reader.read()) is None:
                    break
                found.append(message.body.replace("\x01", "|")[:-1])
    return found


def message_of(text: str):
    return parse(f"35=D|{text}|".replace("|", "\x01"))


def test_a_data_field_is_read_by_its_length():
    assert message_of("95=8|96=a|58=x|b|58=y").text(58) == "y"
    assert not message_of("044=1|10044=1|100044=1").has(44)
    for wrong in ("95=2|96=abc", "95=9|96=a|1=b", "95=x|96=a", "abc", "x=1", "44", "=1", "4 =1"):
        with pytest.raises(GarbledError):
            message_of(wrong)


def test_numbers_times_and_repeating_groups_are_parsed():
    assert message_of("44=00100.2500").number(44) == Number(10025, 2)
    assert [message_of(f"44={text}").number(44) for text in (".5", "5.", "-0")] == [(5, 1), (5, 0), (0, 0)]
    assert time_text(message_of("60=20280229-23:59:59.123456").time(60)) == "20280229-23:59:59.123"
    assert [entry.text(55) for entry in message_of("146=2|55=A|48=x|55=B|1=c").group(146, 55)] == ["A", "B"]


def test_an_invalid_field_raises_an_error_with_its_fix_reject_reason():
    for text, read, reason in (
        ("1=a", "text", 1),
        ("44=", "text", 4),
        ("44=1|44=1", "text", 13),
        *((f"44={number}", "number", 6) for number in ("1e3", ".", "-", "+1", "1,5", "²", " 1")),
        ("44=" + "9" * 5000, "number", 5),
        ("44=" + "9" * 5000, "whole", 6),
        ("44=20270229-00:00:00", "time", 6),
        *((f"44=20270101-00:00:00{end}", "time", 6) for end in (".", "0", ".²", "." + "1" * 13)),
        ("44=y", "flag", 6),
    ):
        with pytest.raises(FieldError) as caught:
            getattr(message_of(text), read)(44)
        assert caught.value.reason == reason, text
    for text, reason in (("146=2|55=A", 16), ("146=1|48=x|55=A", 15)):
        with pytest.raises(FieldError) as caught:
            message_of(text).group(146, 55)
        assert caught.value.reason == reason


def test_an_oversized_message_or_too_much_garbage_raises_an_error():
    assert read_all(wire("35=0|58=" + "\xff" * 65_000), b"x" * 65_000, wire("35=0"))[1] == "35=0"
    for data in (b"8=FIX.4.4\x019=65536\x01", b"x" * 66_000, wire("0=0") * 3_000):
        with pytest.raises(TooLongError):
            read_all(data)


@pytest.mark.parametrize("seed", seeds(300, quick=5))
def test_only_corrupt_messages_are_lost_however_the_stream_is_split_into_chunks(seed):
    draw, whole, data = random.Random(seed), [], b""
    for number in range(60):
        raw = "".join(draw.choices(["|", "=", "10=", "8=FIX", "é", "1"], k=draw.randrange(6)))
        text = f"35=D|34={number}|95={len(raw)}|96={raw}"
        message, at = wire(text), draw.randrange(len(wire(text)) - 1)
        damaged = (message[:at], message[:at] + bytes([message[at] ^ draw.randrange(1, 256)]) + message[at + 1 :])
        if draw.random() < 0.4:
            data += draw.choice([*damaged, draw.randbytes(at)])
        else:
            whole.append(text)
            data += message
    data += b" " * 1_000  # A BodyLength that has grown waits for more.
    cuts = sorted(draw.choices(range(len(data)), k=draw.choice([0, 30, 1_000])))
    assert read_all(*(data[start:end] for start, end in zip([0, *cuts], [*cuts, None], strict=True))) == whole


@pytest.mark.parametrize("seed", seeds(300, quick=5))
def test_the_fast_field_parser_agrees_with_the_general_parser(seed):
    draw, plain_count = random.Random(seed), 0
    usual = ["11", "35", "44", "115", "15", "1113", "21", "9999", "10044", "1" * 30]
    others = ["", "0", "044", "4 ", "²", "x", "95", "96"]
    for _ in range(300):
        tags = draw.choices(usual + others if draw.random() < 0.5 else usual, k=draw.randrange(1, 6))
        parts = [tag + draw.choice(["=", "=1", "=1", "=é=", "=1", "=ab", ""]) for tag in tags]
        table = codec._table_of_plain("\x01".join([*parts, ""]))
        assert (table is not None) == all(
            tag in (*usual, "96") and "=" in part for tag, part in zip(tags, parts, strict=True)
        )
        if table is not None:
            plain_count += 1
            *values, rare = codec._table_of(parts)
            assert (table[:-1], table[-1] is None) == (values, rare is None), parts
    assert plain_count > 50
