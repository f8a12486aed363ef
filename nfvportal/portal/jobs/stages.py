"""Staged rollouts: one site first, then a few at a time, each watched before the next."""

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final, NamedTuple, TypeVar

from django import forms

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.jobs.runner import JobHandle

T = TypeVar("T")
STAGE_SIZE: Final = 5
STAGE_SIZE_MAX: Final = 100
PAUSE_MAX_S: Final = 3600
POLL_S: Final = 0.5


class Trouble(NamedTuple):
    """Something that is wrong at a site. One that is not certain may pass while the site settles."""

    text: str
    is_certain: bool


def stages_of(items: Sequence[T], size: int) -> list[Sequence[T]]:
    """Return the stages.

    >>> stages_of("abcdef", 3)
    ['a', 'bcd', 'ef']
    """
    return [items[:1], *(items[at : at + size] for at in range(1, len(items), size))] if items else []


@contextmanager
def stage_of(job: JobHandle, number: int, count: int, names: Sequence[str]) -> Iterator[None]:
    """Enclose a stage: show it as the job's progress, and name it in an error."""
    job.checkpoint()
    job.progress((number - 1) / count, f"stage {number} of {count}: {', '.join(names)}"[:200])
    try:
        yield
    except InvalidInputError as error:
        limit = f"stopped in stage {number} of {count}; later stages were not started. {error}"
        raise InvalidInputError("", limit) from error


def watch(job: JobHandle, seconds: float, until: Callable[[], bool] = lambda: False) -> bool:
    """Wait for some time, or for a condition; return whether that was met. The job can be cancelled meanwhile."""
    end_s = time.monotonic() + seconds
    while not (is_met := until()) and time.monotonic() < end_s:
        job.checkpoint()
        time.sleep(POLL_S)
    return is_met


def watch_health(
    job: JobHandle,
    troubles: Callable[[], Mapping[str, Trouble]],
    known: Collection[str],
    pause_s: float,
    settle_s: float,
) -> None:
    """Let a stage settle, watch it for ``pause_s``, and let it settle again.

    Raises:
        InvalidInputError: a trouble whose key is not ``known`` is certain, or has not passed within ``settle_s``.
    """

    def new_troubles(*, is_final: bool = False) -> list[Trouble]:
        found = [each for key, each in troubles().items() if key not in known]
        if worse := next((each for each in found if each.is_certain or is_final), None):
            raise InvalidInputError("", worse.text)
        return found

    def settle() -> None:
        if not watch(job, settle_s, lambda: not new_troubles()):
            new_troubles(is_final=True)

    def stop_if_worse() -> bool:
        new_troubles()
        return False

    settle()
    watch(job, pause_s, stop_if_worse)
    settle()


def stage_size_field() -> forms.IntegerField:
    """Return the form field for the size of the stages."""
    return forms.IntegerField(
        label="Sites per stage",
        min_value=1,
        max_value=STAGE_SIZE_MAX,
        initial=STAGE_SIZE,
        help_text="The first stage is always one site.",
    )


def pause_field(initial_s: int, help_text: str) -> forms.IntegerField:
    """Return the form field for how long a stage is watched."""
    return forms.IntegerField(
        label="Watch each stage for (s)",
        min_value=0,
        max_value=PAUSE_MAX_S,
        initial=initial_s,
        help_text=help_text,
    )
