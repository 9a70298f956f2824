"""Stamps for the commands of a flow, with copies that come early, late or twice, and with refusals of interfaces."""

from collections.abc import Iterable
from random import Random

from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import Command, Malformed
from raftbook.vocabulary.stamp_bytes import MINUTE, AdmissionRefusal, encode_refusal, minute_of
from raftbook.vocabulary.stamps import Stamp, Stamped

REFUSAL = encode_refusal(AdmissionRefusal("alice001", "alice", 403, "forbidden", "not for bob", None))


class StampFlow:
    def __init__(self, random: Random) -> None:
        self._random = random
        self._numbers = [0] * 4
        self._sent: list[Stamped] = []

    def elapsed(self, now: int) -> int:
        """Now and then, time jumps to the end of its minute, or just beyond."""
        return -now % MINUTE + self._random.randrange(2) if self._random.random() < 0.1 else 0

    def around(self, now: int, commands: Iterable[Command]) -> list[Command | Stamped]:
        random, logged = self._random, []
        for command in commands:
            if isinstance(command, Malformed) or random.random() < 0.2:
                logged.append(command)
                continue
            sender = random.randrange(len(self._numbers))
            self._numbers[sender] = number = self._numbers[sender] + 1
            until = (minute_of(now) + (random.random() < 0.2)) * MINUTE
            stamp = Stamp(sender << 60, number, random.choice((0, number - 1)), until)
            self._sent.append(Stamped(stamp, REFUSAL if random.random() < 0.05 else encode_command(command)))
            logged += self._sent[-1:] if random.random() < 0.9 else []
            logged += [random.choice(self._sent[-20:])] if random.random() < 0.3 else []
        return logged
