"""Routes between members that tolerate link failures: a ``ControlNetwork`` goes in, ``Routes`` come out.

"When Raft Meets SDN" proposes routing that hides link failures from consensus. Its preorder-based algorithm is not
implemented. Arborescences, improved by a search, take its place; only ``verify`` knows how much a plan tolerates.

| claim | code | test in ``tests/unit/cluster/engine/routes/`` |
|---|---|---|
| Shortest paths lose connected pairs after one failure | ``shortest_path_routes`` | ``test_backbones.py`` |
| Arc-disjoint arborescences tolerate connectivity - 1 failures | ``arborescence_routes`` | ``test_planner.py`` |
| Link reversal delivers whenever a path exists (a model) | ``link_reversal_routes`` | ``test_link_reversal.py`` |
| Fallback routing on the switches does the same | ``decide``, ``Adjacency`` | ``test_fallback.py`` |
| Following only the failures that matter covers all sets | ``verify`` | ``test_verification.py`` |
| Harmful cuts are known in advance | ``harmful_cuts`` | ``test_harmful_cuts.py`` |

A latency allowance holds while all links are up; the certificate has the longest detour after failures.
"""
