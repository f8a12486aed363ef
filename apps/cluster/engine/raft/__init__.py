"""Raft without clock, socket or disk: ``Raft.step`` and ``Raft.tick`` return what to store, send and apply.

Variants: vanilla, leader stickiness, PreVote, CheckQuorum. "Paper" is "In Search of an Understandable Consensus
Algorithm", "thesis" is "Consensus: Bridging Theory and Practice". Tests are under ``tests/*/cluster/``.

| source | code | test |
|---|---|---|
| paper 5.2, 5.4.1: elections | ``Raft._campaign``, ``Raft._request_vote`` | ``test_paper.py`` |
| paper 5.3, 5.4.2: replication, commit | ``Leader.append_reply``, ``Leader._commit`` | ``test_paper.py`` |
| paper 7: snapshots | ``Replica.compact``, ``Replica.install`` | ``test_paper.py``, ``test_raft_node.py`` |
| paper figure 2, thesis 10.2.1: durability | ``RaftNode.carry_out``, ``RaftDisk.save`` | ``test_raft_disk.py`` |
| paper figure 3: safety | all | ``test_every_order.py``, ``test_random_steps.py`` |
| thesis 3.10, 4: transfer, membership | ``Leader.transfer``, ``Leader.change_members`` | ``test_paper.py`` |
| thesis 4.2.3, 6.2, 9.6: the variants | ``Leader.hears_quorum``, ``Raft._campaign`` | ``test_liveness.py`` |
| thesis 6.3: each write once | ``ReplicatedMap.apply`` | ``test_replicated_map.py`` |
| thesis 6.4: linearizable reads | ``Leader.read``, ``MapServer.readable`` | ``test_reads.py``, ``test_raft_node.py`` |
| Chubby 2.4, 2.8: locks, leases | ``MapClient.lock``, ``MapServer.ended`` | ``test_raft_client.py`` |

The exhaustive test covers three members, two commands, a crash and a lost message, with each sender's messages in
order. Duplicated and reordered messages are left to the random test.

Deviations:
- A snapshot is one message, which the sender may fragment; at most one per election timeout and follower.
- With stickiness, a restarted member does not vote for one election timeout, so that leases hold.
- A lease ends permanently once a leadership transfer was requested, because that message may arrive late.
- Members join with a full vote, not as learners: add them while all others are healthy.
- A rejection carries the newest entry that may match, by term, instead of the first of the conflicting term.
"""
