"""Stream reassembly, which any host puts around an MPTCP-aware NF."""
