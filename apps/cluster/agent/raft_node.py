"""The documented command that runs a Raft member."""

from apps.cluster.agent.raft.node import RaftNode, main

__all__ = ["RaftNode"]

if __name__ == "__main__":
    main()
