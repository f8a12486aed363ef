"""Packets on a device: rings and sockets that take them in and put them out, and compiled loops over them."""
