"""The server's side of stages (``plane/stages``): what the kernel does between a stage's two ports.

``row`` mirrors packets to programs and merges their copies. ``switch`` leads to the instances of an appliance. Each has
its BPF code in a module beside it. All that forwards belongs to descriptors, so a stage passes nothing once its
forwarder has ended.
"""
