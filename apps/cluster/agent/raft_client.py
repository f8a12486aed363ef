"""The documented import path of the replicated map's client."""

from apps.cluster.agent.raft.client import Lock, MapClient, SessionEndedError

__all__ = ["Lock", "MapClient", "SessionEndedError"]
