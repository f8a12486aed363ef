"""Runs stream reassembly in the process of an MPTCP-aware NF."""
