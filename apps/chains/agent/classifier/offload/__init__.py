"""Flow offload: the classifier's kernel forwards busy flows whose result the chain has already decided.

The kernel holds a cache, not a second implementation of the NFs, as in "The Design and Implementation of Open vSwitch"
(NSDI 2015). An entry is what the chain did to a *probe* with the flow's headers. Later probes keep the flow in the NFs'
tables, give monitors its counts, and renew a lease. So the NFs may run on any server, and a flow stops when they no
longer pass it. An NF that reads payloads passes a probe only if it has released the flow (``agent/fast/releases``).

``flows`` has the policy, ``kernel`` the table, and ``programs`` the BPF code.
``segmenter`` extends that code on kernels whose packet ring drops offloaded UDP.
"""
