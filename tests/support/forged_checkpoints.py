"""What a dishonest operator can sign with the files of all nodes."""

from base64 import b64decode
from functools import reduce

from raftbook.notary.checkpoints import checkpoint_text
from raftbook.notary.notes import Note, Signer


def another_history(status, venue_folder):
    """Returns a checkpoint of all voters, with the size in an instance's `status`, but with another root."""
    text = checkpoint_text(status["cluster_id"], status["confirmed"]["size"], bytes(32))
    keys = [path.read_text().split("+", 4) for path in venue_folder.rglob("signing.key")]
    return reduce(Note.merged, (Signer(name, b64decode(key)[1:]).sign(text) for _, _, name, _, key in keys)).format()
