"""The alert about a handover that lacks signatures."""

import pytest

from raftbook.cluster.node import handover_signer
from raftbook.vocabulary.commands import Tick
from tests.support.memory_node import MemoryNode, make_config


def alerts_after_all_keys_are_lost(leader):
    nodes = leader.cluster_nodes.values()
    for node in nodes:
        node.lose_key()
        node._handover_signer._named_keys.clear()
    leader.enter_keys()
    for node in nodes:
        keeper = node._handover_signer
        keeper._awaited = {text: since - 2 * handover_signer.AWAITED_S for text, since in keeper._awaited.items()}
        keeper.review()
    return [alert for node in nodes for alert in node.jobs.failing() if "handover" in alert]


@pytest.mark.parametrize("count", [1, 3])
async def test_losing_all_signing_keys_raises_an_alert_except_directly_after_a_restore(count):
    leader = MemoryNode(make_config(*(f"127.0.0.1:{8101 + number}" for number in range(count))))
    leader.enter_keys()
    leader.recover()
    leader.execute(Tick())  # A restore writes one entry.
    assert alerts_after_all_keys_are_lost(leader) == []
    assert "too few voters have signed" in alerts_after_all_keys_are_lost(leader)[0]
