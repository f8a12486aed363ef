"""Deprecated: the former location of ``Rerouter``, which earlier releases documented."""

from apps.wan.agent.links.rerouter import Rerouter

__all__ = ["Rerouter"]
