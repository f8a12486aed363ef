"""How services take part in the list of changes and the audit log.

A service names the rows that it is about to write. When the outermost ``journal`` block ends, their configuration
sections tell what has changed, and that is stored as one change set and as audit entries, in the same transaction.
"""

import inspect
import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import wraps
from pkgutil import resolve_name
from typing import Any, ParamSpec, TypeVar

from django.core.exceptions import ImproperlyConfigured
from django.db import transaction
from django.db.models import Model
from django.http import HttpRequest, HttpResponse

P = ParamSpec("P")
T = TypeVar("T")
MAX_WARNING_HEADERS = 5


@dataclass(slots=True)
class Origin:
    """The way in of the current request, and the warnings about its changes."""

    via: str
    warnings: list[str] = field(default_factory=list)


_origin: ContextVar[Origin | None] = ContextVar("origin", default=None)
_recorder: ContextVar[Any] = ContextVar("recorder", default=None)


@contextmanager
def journal(actor: object = None, *, via: str = "", title: str = "") -> Iterator[Any]:
    """Open a transaction whose changes form one change set; yield its ``config.recording.Recorder``."""
    with transaction.atomic():
        if recorder := _recorder.get():
            yield recorder
            return
        origin = _origin.get() or Origin("")
        # By name: sections build on the services that import this module.
        recorder = resolve_name("nfvportal.portal.config.recording:Recorder")(_name_of(actor), via, title)
        token = _recorder.set(recorder)
        try:
            yield recorder
        finally:
            _recorder.reset(token)
        if not transaction.get_rollback():
            recorder.finish(origin.via)
            origin.warnings += recorder.warnings


def current_recorder() -> Any:
    """Return the recorder of the open ``journal`` block, if there is one."""
    return _recorder.get()


def section_of(model: type[Model], actor: object) -> Any:
    """Return the ``config.section.Section`` that writes a model, for the layers below it."""
    sections = resolve_name("nfvportal.portal.config.section")
    for name in sections.section_names(model):
        return sections.section_named(name, actor)
    raise ImproperlyConfigured(f"{model._meta.label} has no configuration section")


def recorded(
    rows: str | Callable[..., Iterable[Model]] = "", *, deletes: bool = False
) -> Callable[[Callable[P, T]], Callable[P, T]]:
    """Decorate a service with an argument ``actor`` or ``user``. It then writes all or nothing.

    A row that it returns may be a new one. What the portal or an agent does by itself is audited,
    but not listed as a change.

    Args:
        rows: the argument that holds the row, or a function of all arguments that finds the rows.
        deletes: also record the objects that the database deletes or changes with them.
    """

    def decorate(service: Callable[P, T]) -> Callable[P, T]:
        signature = inspect.signature(service)

        @wraps(service)
        def run(*args: P.args, **kwargs: P.kwargs) -> T:
            given = signature.bind(*args, **kwargs).arguments
            with journal() as recorder:
                recorder.actor = recorder.actor or _name_of(given.get("actor", given.get("user")))
                recorder.watch(rows(**given) if callable(rows) else [given.get(rows)], deletes=deletes)
                result = service(*args, **kwargs)
                recorder.add(
                    [
                        *(rows(**given) if callable(rows) else ()),
                        result[0] if isinstance(result, tuple) else result,
                    ]
                )
            return result

        return run

    return decorate


def _name_of(actor: Any) -> str:
    return actor if isinstance(actor, str) else "" if actor is None else str(actor.get_username())


class OriginMiddleware:
    """Notes how a request came in, and gives REST clients the warnings about their change."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Answer the request."""
        origin = Origin({"api": "REST", "admin": "admin"}.get(request.path[1:].partition("/")[0], "page"))
        token = _origin.set(origin)
        try:
            response = self._get_response(request)
        finally:
            _origin.reset(token)
        if origin.warnings and origin.via == "REST" and response.status_code < 300:
            texts = origin.warnings[:MAX_WARNING_HEADERS]
            response.headers["Warning"] = ", ".join(f"299 - {json.dumps(text[:400])}" for text in texts)
        return response
