"""The JIT-compiled fast path, which carries all packets of all chains.

    ingress -> classifier -> fabric -> forwarder -> NFs -> forwarder -> fabric -> classifier -> egress

1. The classifier matches its rules and writes the NSH header in front of the frame, in the receive ring
   (``sides.py``). Offloaded frames stay there while ``stand_ins.py`` sends what the NFs need of them.
2. A server's packet loop looks up the header (``arrivals.py``) and copies the frame into a slot of shared memory.
3. One process runs all compiled NFs of a path on that slot. It touches only shared memory and journals each change, so
   it can be killed at any point: the forwarder rolls back and a new process repeats the packet. Parallel compiled NFs
   on one server run in chain order, because waking another process costs more than they do.
4. The loop writes the next header and sends the frame (``exits.py``). A drop travels as a *nil*, so no merge waits
   for it. Small frames to one neighbour are bundled, if that neighbour announces support.
5. Back at the classifier, the packet leaves, or takes the path of the next chain that matches (``stacking.py``).
   If a nil carries an NF's reply, the classifier sends that to the packet's sender (``replies.py``).

Unusual packets are punted to the reference implementation in ``engine/nfs``, on the same flow tables and in order.
Every NF without a compiled form has its own process, because it may block. The files of steps 1 and 5 are in
``classifier/fast``.
"""
