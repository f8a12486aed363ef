"""Stream reassembly: all subflows of a Multipath TCP connection as one plain TCP connection."""
