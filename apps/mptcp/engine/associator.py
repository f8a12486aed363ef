"""Deprecated location of the associator; import it from ``apps.mptcp.engine.connections``."""

from apps.mptcp.engine.connections.association import associate
from apps.mptcp.engine.connections.associator import Associator

__all__ = ["Associator", "associate"]
