"""A frame that is written in place is the one that the library writes."""

from librt.strings import BytesWriter
from websockets.frames import Frame, Opcode

from raftbook.serving.server.formats.frames import begin_text_frame, end_text_frame


def test_a_text_frame_uses_the_shortest_length_encoding():
    out = BytesWriter()
    for size in (0, 125, 126, 255, 256, 65_535, 65_536, 800):
        begin_text_frame(out)
        out.write(b"x" * size)
        assert end_text_frame(out) == Frame(Opcode.TEXT, b"x" * size).serialize(mask=False)
