"""What one seed of chaos came to."""

from collections import Counter
from dataclasses import dataclass, field


@dataclass(slots=True)
class Outcome:
    """The counts are by kind of fault; `lacking` is what this machine could not do."""

    seed: int
    interface: str = "http"
    faults: Counter[str] = field(default_factory=Counter)
    passed_over: Counter[str] = field(default_factory=Counter)
    """Faults for which there was no target just then, for instance a pause of a node that was down."""
    lacking: Counter[str] = field(default_factory=Counter)
    ends: Counter[str] = field(default_factory=Counter)
    """Why nodes ended by themselves, where that was right."""
    submissions: int = 0
    """Commands of clients that were held to the logs."""
    failed_orders: int = 0
    """Commands of clients that never got a definite answer, from any node."""
    observations: int = 0
    """Statuses that nodes gave of themselves."""
    fresh_reads: int = 0
    """Linearizable reads that were answered."""
    longest_gap_s: float = 0.0
    """Without any definite answer to any client."""
    liveness_s: float = 0.0
    """From the healing to an execution at every node, or until each participant has done all its steps."""
    duration_s: float = 0.0
    results: list[str] = field(default_factory=list)
    """With participants: for each fault, how many traders saw no error."""
    regressions: dict[str, str] = field(default_factory=dict)
    """By trader: a call that failed, although it succeeded with the last release."""
    violations: list[str] = field(default_factory=list)
    story: list[str] = field(default_factory=list)
