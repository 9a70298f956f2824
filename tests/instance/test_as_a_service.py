"""An instance starts before its network does, and outlives the cleaning of temporary files."""

import asyncio
import shutil

from structlog.testing import capture_logs

from raftbook.errors import UnreachableError
from raftbook.vocabulary.commands import RevokeKey
from tests.support.keyed_venue import ALICE


async def test_an_instance_waits_for_an_unreachable_venue_only_if_it_has_run_before(venue):
    await (await venue.instance()).stop()
    for listener in venue.listeners.values():
        listener.cut(refuse=True)
    with capture_logs() as logs:
        old, new = await venue.instance(waits=False), await venue.instance("new", waits=False)
        await asyncio.sleep(70)
    assert isinstance(new.task.exception(), UnreachableError)
    assert ["(refused)" in one["problem"] for one in logs if one["event"] == "waiting for the venue"] == [True] * 3
    for listener in venue.listeners.values():
        listener.heal()
    await asyncio.sleep(5)
    assert (await old.status())["status"] == "confirmed"


async def test_a_revoked_key_stops_startup_even_if_the_instance_has_run_before(venue):
    await (await venue.instance()).stop()
    venue.leader.execute(RevokeKey(ALICE.key_id))
    assert (await (await venue.instance(waits=False)).fault()).code == "key_revoked"


async def test_the_audit_record_survives_deletion_of_its_temporary_folder(venue):
    instance = await venue.instance(is_temporary=True)
    for _ in range(2):
        await venue.trade(1)
        early = (await instance.status())["confirmed"]
        shutil.rmtree(instance.path)
        await venue.trade(1)
        assert (await instance.status())["confirmed"]["size"] > early["size"]
        assert await instance.client.compare_checkpoint(early["checkpoint"]) == early["size"]
