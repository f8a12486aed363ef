"""A Raft of elections only, as dumb as can be: who stands for election when is the caller's choice."""

from apps.cluster.engine.values import PathState, Snapshot


class TinyRaft:
    """Members with terms, votes and fixed logs; messages arrive at once, or never where the path is down."""

    def __init__(self, snapshot: Snapshot, *, is_sticky: bool = False) -> None:
        self.names = snapshot.names
        self.logs = {member.name: member.log or (0, 0) for member in snapshot.members}
        self.passes = {
            (a, b) for a in self.names for b in self.names if snapshot.path(a, b) is not PathState.DOWN
        }
        self.is_sticky = is_sticky
        self.term = dict.fromkeys(self.names, 0)
        self.vote: dict[str, str | None] = dict.fromkeys(self.names)
        self.leaders: set[str] = set()

    def stand(self, name: str) -> None:
        """Let a member's election timeout pass; nothing happens while it leads or hears a leader."""
        if self._hears(name):
            return
        self._enter(name, self.term[name] + 1)
        self.vote[name] = name
        votes = 1
        for peer in self.names:
            if peer == name or (name, peer) not in self.passes or (self.is_sticky and self._hears(peer)):
                continue
            self._enter(peer, self.term[name])
            is_granted = (
                self.term[peer] == self.term[name]
                and self.vote[peer] in (None, name)
                and self.logs[peer] <= self.logs[name]
            )
            if is_granted:
                self.vote[peer] = name
            if (peer, name) in self.passes:
                votes += is_granted
                self._enter(name, self.term[peer])
        if self.vote[name] == name and votes > len(self.names) // 2:
            self.leaders.add(name)
        self._beat()

    def _hears(self, name: str) -> bool:
        return any(
            (leader, name) in self.passes and self.term[leader] >= self.term[name] for leader in self.leaders
        )

    def _enter(self, name: str, term: int) -> None:
        """Move a member to a newer term, where it has no vote and no office."""
        if term > self.term[name]:
            self.term[name], self.vote[name] = term, None
            self.leaders.discard(name)

    def _beat(self) -> None:
        """Send the leaders' heartbeats; an answer with a newer term ends a leadership."""
        for leader in sorted(self.leaders):
            for peer in self.names:
                if (leader, peer) in self.passes and leader in self.leaders:
                    self._enter(peer, self.term[leader])
                    if (peer, leader) in self.passes:
                        self._enter(leader, self.term[peer])
