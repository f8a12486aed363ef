"""The configuration pages: export, upload, preview and apply."""

from collections.abc import Sequence
from typing import Any, Final

from django.conf import settings
from django.contrib import messages
from django.contrib.auth.models import User
from django.core.files.uploadedfile import UploadedFile
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import check_size, decode
from nfvportal.common.inputs.text import place as file_place
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.api.views import export_response
from nfvportal.portal.config.models import RunAction
from nfvportal.portal.config.pruning import MASS_DELETION
from nfvportal.portal.config.render import field_lines
from nfvportal.portal.config.runs import run_confirm, run_data, run_list, run_start, run_state
from nfvportal.portal.jobs.models import FINISHED_STATES
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of

RECENT_RUNS: Final = 10
ACTIONS: Final = {"delete": "Delete", "update": "Update", "create": "Create"}
COLUMNS: Final = (
    Column("Object", "name", "name"),
    Column("Section", "section", "section"),
    Column("Change"),
    Column("Fields"),
)


@role_required(Role.ADMIN)
def index(request: HttpRequest) -> HttpResponse:
    """Offer the export, and preview uploaded files."""
    error = ""
    if request.method == "POST":
        assert isinstance(request.user, User)
        try:
            files = _texts(request.FILES.getlist("files"))
        except InvalidInputError as rejected:
            error = str(rejected)
        else:
            prune = "prune" in request.POST
            return redirect(
                run_start(
                    action=RunAction.DIFF, files=files, user=request.user, prune=prune, keeps_files=True
                )
            )
    runs = [(each, run_state(each)) for each in run_list()[:RECENT_RUNS]]
    return render(
        request, "config/index.html", {"error": error, "runs": runs, "max_bytes": settings.MAX_UPLOAD_BYTES}
    )


def _texts(uploads: Sequence["UploadedFile[bytes]"]) -> list[tuple[str, str]]:
    if not uploads:
        raise InvalidInputError("", "Choose at least one YAML or JSON file.")
    check_size(sum(upload.size or 0 for upload in uploads), "The upload", settings.MAX_UPLOAD_BYTES)
    return [
        (str(each.name), decode(each.read(), str(each.name), settings.MAX_UPLOAD_BYTES)) for each in uploads
    ]


@role_required(Role.ADMIN)
def export(request: HttpRequest) -> HttpResponse:
    """Download the configuration."""
    try:
        return export_response("json" if request.GET.get("format") == "json" else "yaml", [])
    except InvalidInputError as error:
        messages.error(request, f"The export failed: {error}")
        return redirect("config")


@role_required(Role.ADMIN)
def run(request: HttpRequest, pk: int) -> HttpResponse:
    """Show the progress and result of a run; a POST applies a preview."""
    row = get_object_or_404(run_list(), pk=pk)
    if request.method == "POST":
        assert isinstance(request.user, User)
        try:
            return redirect(run_confirm(run_id=pk, user=request.user, force="force" in request.POST))
        except InvalidInputError as error:
            messages.error(request, str(error))
            return redirect(row)
    data, result = run_data(row), row.outcome or {}
    # Deletions come first, so that they are not overlooked on a later page.
    changes = [
        change for action in ACTIONS for change in result.get("changes", ()) if change["action"] == action
    ]
    listing = listing_of(
        request,
        [_Row(change) for change in changes],
        COLUMNS,
        find_in=("name", "section"),
        choices=[Choice("Change", "change", "action", ACTIONS)],
    )
    context = {
        "run": row,
        "data": data,
        "result": result,
        "listing": listing,
        "is_finished": data["state"] in FINISHED_STATES,
        "needs_force": result.get("deleted", 0) > MASS_DELETION,
        "has_new_devices": any(
            each["section"] == "devices" and each["action"] == "create" for each in changes
        ),
        "skipped": _skipped_groups(row.skipped),
        "problems": [{**each, "place": file_place(each["file"], each["line"])} for each in row.problems],
    }
    return render(request, "config/run.html", context)


def _skipped_groups(skipped: Sequence[dict[str, str]]) -> list[dict[str, Any]]:
    """Return the names by kind and reason. Rare reasons come first, because they tend to be mistakes."""
    names: dict[tuple[str, str], list[str]] = {}
    for each in skipped:
        names.setdefault((each["kind"], each["reason"]), []).append(each["name"])
    groups = sorted(names.items(), key=lambda group: len(group[1]))
    return [{"kind": kind, "reason": reason, "names": found} for (kind, reason), found in groups]


class _Row:
    """A change in the table."""

    def __init__(self, change: dict[str, Any]) -> None:
        self._change = change
        self.name, self.section, self.action = change["name"], change["section"], change["action"]

    def lines(self) -> list[str]:
        return list(field_lines(self._change))
