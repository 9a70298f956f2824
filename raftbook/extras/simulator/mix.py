"""Draws the features, faults and sizes of one simulation run from its seed. The seed's value has no other meaning.

Each run gets only some of the features and faults, since one of them can hide a bug that another would show (Groce and
others, "Swarm testing", 2012).
"""

from enum import StrEnum, auto
from random import Random
from typing import Final, NamedTuple

from raftbook.cluster.intake import IntakeLimits
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.sequencer import SequencerLimits
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.extras.simulator.world.settings import FAST_SYNCS_S, ClusterSettings, founders_of
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import SetAccountLimits
from raftbook.vocabulary.types import CLOSED_ORDERS_KEPT, NEWEST_LEVEL

NEVER: Final = 10**9
CROWDED_ORDERS_KEPT: Final = 20
FEW_REPORTS_KEPT: Final = 30
NO_PRE_VOTE_SHARE: Final = 1 / 3
"""The share of runs without pre-vote. Pre-vote stops most bad candidates early, hiding bugs in the real vote."""


class Feature(StrEnum):
    """An optional part of a simulation run's workload, on top of entering, replacing and canceling orders."""

    MONEY = auto()
    LISTS = auto()
    """Order lists and conditional orders. These also use instruments with balances."""
    VENUE = auto()
    """Schedules and contracts."""
    ACCOUNT_LIMITS = auto()
    MISTAKES = auto()
    """Invalid commands, and rare ones such as creating and revoking API keys."""
    FIX = auto()
    CROWDED_FIX = auto()
    """FIX under pressure: few stored reports, many idle sessions, bursts, and clients that read late."""
    HEAVY_TRADER = auto()
    INSTANCE = auto()
    ADJUSTMENTS = auto()
    """Questions, corrections, dividends and limits on positions."""
    LEDGER = auto()
    """Holds, lists of transfers and repeated payments. Without FIX, the table of references is tiny."""
    MONTHS = auto()
    """The run skips ahead by some months, so that ended instruments are archived."""


SHARES: Final = dict.fromkeys(Feature, 0.5) | {Feature.HEAVY_TRADER: 0.2, Feature.LEDGER: 0.3}
"""The share of runs that have each feature. HEAVY_TRADER takes the most time, and LEDGER shrinks all tables."""


class Mix(NamedTuple):
    """The random choices of one run. `exotic_share` is the share of unusual commands. `faults=None` means random."""

    settings: ClusterSettings
    features: frozenset[Feature]
    exotic_share: float
    faults: tuple[str, ...] | None = None
    has_pre_vote: bool = True


class Focus(NamedTuple):
    """Fixes some of a run's random choices, to reach a certain case sooner. None leaves a choice to the seed."""

    member_count: int | None = None
    features: tuple[Feature, ...] | None = None
    faults: tuple[str, ...] | None = None


NO_FOCUS: Final = Focus()


def random_of(seed: int, purpose: str) -> Random:
    return Random(f"{seed}/{purpose}")  # noqa: S311 (repeatable numbers are wanted, not secret ones)


def draw_mix(seed: int, focus: Focus = NO_FOCUS) -> Mix:
    draw = random_of(seed, "mix")
    sources = dict.fromkeys(Feature, draw) | {late: random_of(seed, late) for late in (Feature.MONTHS, Feature.LEDGER)}
    drawn = [feature for feature, share in SHARES.items() if sources[feature].random() < share]
    features = frozenset(drawn if focus.features is None else focus.features)
    if Feature.FIX not in features:
        features -= {Feature.CROWDED_FIX}
    exotic_share = draw.choice((0.0, 0.2, 0.5, 0.8))
    count = draw.choice((3, 3, 3, 5, 5, 1))
    count = focus.member_count or count
    settings = _draw_cluster(draw, count, random_of(seed, "level").randrange(5, NEWEST_LEVEL))._replace(
        founding_commands=tuple(map(encode_command, OrderFlow(seed, exotic_share=exotic_share).instruments())),
        closed_orders_kept=CROWDED_ORDERS_KEPT if Feature.CROWDED_FIX in features else CLOSED_ORDERS_KEPT,
    )
    # One setting sizes all tables. At 1, a FIX session keeps 10 sent reports, and a lost socket can hold more.
    if Feature.LEDGER in features and Feature.FIX not in features:
        settings = settings._replace(closed_orders_kept=1)
    if Feature.ACCOUNT_LIMITS in features:
        settings = settings._replace(founding_limits=(encode_command(SetAccountLimits(None, 60, 30)),))
    if Feature.HEAVY_TRADER in features:
        settings = settings._replace(intake=IntakeLimits())
    settings = _draw_speeds(random_of(seed, "speeds"), draw_writing(draw, settings))
    if random_of(seed, "reports").random() < 0.25:
        settings = settings._replace(reports_kept=FEW_REPORTS_KEPT)
    has_pre_vote = focus.faults is not None or random_of(seed, "pre-vote").random() >= NO_PRE_VOTE_SHARE
    return Mix(settings, features, exotic_share, focus.faults, has_pre_vote)


def _draw_speeds(draw: Random, settings: ClusterSettings) -> ClusterSettings:
    """Draws network delays, from in-rack to worldwide. Some clusters also get slow disks or history databases."""
    delay_s = draw.choices(((0.00005, 0.0002), settings.delay_s, (0.01, 0.02), (0.05, 0.07)), (2, 5, 2, 1))[0]
    sync_s = draw.choices((settings.sync_s, (0.01, 0.04)), (5, 1))[0]
    if max(delay_s[0], sync_s[0]) >= 0.01:  # A slow cluster needs large log entries to keep up with its clients.
        settings = settings._replace(sequencer=settings.sequencer._replace(max_entry_commands=256))
    return settings._replace(delay_s=delay_s, sync_s=sync_s, history_pause_s=draw.choice((0.01, 1.0, 3.0)))


def _draw_cluster(draw: Random, count: int, earlier_level: int) -> ClusterSettings:
    """Draws cluster settings. Some clusters begin with older releases, at feature level 1 or at `earlier_level`."""
    beginnings = ((0, 1), (1, 1), (count, 1), (count, earlier_level))
    earlier_releases, earlier_level = draw.choices(beginnings, (9, 1, 1, 2))[0]
    return ClusterSettings(
        member_count=count,
        raft=RaftSettings(
            append_limit_bytes=draw.choice((600, 1 << 20)),
            window_bytes=draw.choice((2_000, 8 << 20)),
            # Applying takes no virtual time, so only two cases matter: one entry per loop step, or all.
            apply_slice_s=draw.choice((0.0, 0.005)),
        ),
        snapshot_entries=draw.choice((20, 100, NEVER)),
        retain_entries=draw.randrange(7),
        timers_late_s=draw.choice((0.01, 0.02, 0.05)),
        sequencer=SequencerLimits(
            max_in_flight=draw.choice((1, 3, 8)), max_entry_commands=draw.choice((3, 256)), max_entry_bytes=64 * 1024
        ),
        intake=IntakeLimits(
            max_items=draw.choice((60, 100_000)),
            account_max_items=draw.choice((40, 50_000)),
            peer_max_items=draw.choice((20, 400_000, 400_000, 400_000)),
        ),
        founders=founders_of(count),
        earlier_releases=earlier_releases,
        earlier_level=earlier_level,
        segment_size_bytes=draw.choice((2_000, 20_000, 1 << 26)),
        longest_installation_s=draw.choice((0.0, 0.0, 0.5)),
        snapshot_log_bytes=draw.choice((NEVER, NEVER, 10_000)),
        retain_log_bytes=draw.choice((NEVER, 2_000)),
        clock_drift=draw.choice((0.0, 0.0, 0.001, 0.1)),
    )


def draw_writing(draw: Random, settings: ClusterSettings) -> ClusterSettings:
    """Draws the settings with which the nodes write their logs.

    A third of the runs behave like earlier releases: no zero-filled preallocation, and no delay of commit notices. In
    half of the other runs, the disks are so fast that a node's event loop writes small batches itself.
    """
    if draw.random() < 1 / 3:
        return settings._replace(raft=settings.raft._replace(notice_wait_s=0.0))
    return settings._replace(
        raft=settings.raft._replace(notice_wait_s=draw.choice((settings.raft.notice_wait_s, 0.02))),
        sync_s=draw.choice((FAST_SYNCS_S, settings.sync_s)),
        zeros_bytes=draw.choice((1_000, 10_000)),
    )
