"""One member of the cluster without I/O: its ordered log, intake, sequencer, gossip and replicated state.

The caller tells `Member` what happens: a message, a synced batch, a timer or a submission. The member decides what to
do. It owns no socket, thread, file handle or clock. `raftbook.cluster.node` drives it with asyncio, and
`raftbook.extras.simulator` runs the same code in virtual time.
"""
