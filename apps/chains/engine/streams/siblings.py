"""Keeps the subflows of a Multipath TCP connection on one instance of a chain."""

from typing import Final

from apps.chains.engine.nfs.network_function import FlowTable
from apps.chains.engine.streams.segments import Segment, token_and_idsn

TOKENS_MAX: Final = 131_072


class SiblingRoutes:
    """The route of each connection, by its tokens."""

    def __init__(self) -> None:
        self._routes: FlowTable[int] = FlowTable(TOKENS_MAX)

    def learn(self, segment: Segment, route: int) -> None:
        """Note the route of a segment that carries keys."""
        for key in filter(None, (segment.sender_key, segment.receiver_key)):
            self._routes.put(token_and_idsn(key, segment.version or 0)[0].to_bytes(4), route)

    def route_of(self, token: int) -> int:
        """Return the route of a joining subflow. Connections from when the chain had one instance are on route 0."""
        return self._routes.touch(token.to_bytes(4)) or 0
