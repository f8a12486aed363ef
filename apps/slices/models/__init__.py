"""The tables of ``slices``."""

from apps.slices.models.slices import Slice, State

__all__ = ["Slice", "State"]
