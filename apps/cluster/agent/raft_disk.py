"""An import path that earlier releases documented."""

from apps.cluster.agent.raft.disk import RaftDisk

__all__ = ["RaftDisk"]
