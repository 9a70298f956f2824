"""The frames between a node and the process of its history."""

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from raftbook.records.history.worker.messages import Frames, encode, frame


@given(st.lists(st.text(max_size=300), max_size=6), st.data())
def test_a_frame_is_delivered_with_its_last_byte_however_the_stream_is_chunked(messages, data):
    stream, due = b"", {}
    for message in messages:
        stream += frame(message)
        due[len(stream)] = encode(message)
    cuts = sorted(data.draw(st.lists(st.integers(0, len(stream)))))
    frames = Frames()
    for begin, end in pairwise([0, *cuts, len(stream)]):
        assert list(frames.feed(stream[begin:end])) == [body for at, body in due.items() if begin < at <= end]
