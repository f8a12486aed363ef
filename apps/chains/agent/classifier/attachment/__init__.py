"""The device side of an attachment point: what the kernel needs around the classifier's forwarder.

The forwarder is always a bump in the wire between two interfaces. In transparent mode those are the machine's own; in
routed mode they are veths that are spliced in between the LAN interface and the kernel's IP stack. Start at ``kernel``.
"""
