"""What the condition of a periodic task returns; see ``Periodic.when``."""

from collections.abc import Callable, Sequence
from typing import Any

from django.db.models import QuerySet

# A task may have work if one of the querysets has a row, or one of the functions returns true.
Work = Sequence[QuerySet[Any] | Callable[[], bool]]
