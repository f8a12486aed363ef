"""MPTCP subflow reports and disjoint paths."""
