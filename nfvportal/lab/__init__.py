"""The lab: real Linux network namespaces joined by emulated links. Usage is in ``docs/lab.md``. Imports nothing.

==========================================  ==========================================================================
modules                                     purpose
==========================================  ==========================================================================
``topology``, ``traces``, ``faults``        parse and validate the input
``isolation``, ``bring_up``, ``self_test``  create the namespaces, and test reachability at every start
``link_model``, ``relay_loop``, ``relay``   an emulated link: one process between two AF_PACKET sockets
``wires``, ``nftables``, ``breakable``      breakable wires, and faults that expire or flap
``process``, ``links``, ``control``         the running lab and its control socket; it stops if a relay dies
``node_processes``, ``programs``            agents and etcd members, restarted with back-off
``client``, ``launch``                      control a lab, or start one for a test or benchmark
==========================================  ==========================================================================

The lab has its own PID namespace, so the kernel cleans up even after ``kill -9``. Node namespaces are held by file
descriptor and have no entry in ``/run/netns``. An ordinary user gets a user namespace; root does not, because
real-time scheduling is not permitted inside one.

A link's loop is one source that runs as Python until its machine code is ready: there is no second model to keep equal.
Breakable wires use nftables because a relay costs a process and adds latency. etcd keeps its data on disk because it
preallocates its log, which in a tmpfs would be memory. ``LabClient.program_signal`` kills or freezes a member.
"""
