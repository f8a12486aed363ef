"""The tables of ``slices``."""

from apps.slices.models.assurance import Assurance, SliceMonth
from apps.slices.models.slices import Slice, State

__all__ = ["Assurance", "Slice", "SliceMonth", "State"]
