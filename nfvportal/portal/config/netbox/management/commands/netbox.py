"""``nfvportal netbox diff | apply | export``."""

import argparse
import os
import sys
from pathlib import Path
from typing import Any, Final

from django.core.management.base import BaseCommand

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import write_document
from nfvportal.common.inputs.text import read_text
from nfvportal.common.inputs.values import split_list
from nfvportal.portal.config.bundle import VERSION, printable
from nfvportal.portal.config.netbox.imports import source_read
from nfvportal.portal.config.netbox.mapping import Mapped
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.netbox.services import source_check
from nfvportal.portal.config.references import MAX_SECRET_BYTES
from nfvportal.portal.config.render import document_yaml
from nfvportal.portal.config.services import config_apply
from nfvportal.portal.config.terminal import (
    EXIT_DIFFERENCES,
    command_actor,
    command_errors,
    outcome_report,
    status_line,
)

TOKEN_VARIABLE: Final = "NETBOX_TOKEN"  # noqa: S105  the name of a variable
FILTERS: Final = {
    "tag": ("tags", "only devices with this tag; repeat it to require several"),
    "site": ("sites", "only devices at this site; repeatable"),
    "tenant": ("tenants", "only devices of this tenant; repeatable"),
    "status": ("statuses", "only devices and circuits with this status; repeatable; the default is active"),
}
URL_OPTIONS: Final = ("token_file", "ca_file", "role", *FILTERS, "prefix_site", "hub_interface")


class Command(BaseCommand):
    """Works on the database directly, so the portal may keep running."""

    help = (
        "Import sites, devices, interfaces, addresses and circuits from NetBox. "
        "The exit status is 0 on success, 1 on an error, and 2 for wrong arguments."
    )
    requires_system_checks = ()

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Declare the subcommands."""
        verbs = parser.add_subparsers(dest="verb", required=True)
        diff = verbs.add_parser("diff", help="show what an import would change and skip")
        apply = verbs.add_parser("apply", help="make all changes of an import, or none")
        export = verbs.add_parser("export", help="print NetBox's objects as a file for `nfvportal config`")
        for each in (diff, apply, export):
            _add_source_arguments(each)
        for each in (diff, apply):
            each.add_argument("--json", action="store_true", help="print the result as JSON")
        diff.add_argument(
            "--exit-code",
            action="store_true",
            help=f"exit with status {EXIT_DIFFERENCES} if there are differences",
        )
        apply.add_argument(
            "--digest", default="", help="fail unless the same objects change as in the diff with this digest"
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Run a subcommand."""
        with command_errors():
            source = _stored(options) if options["source"] is not None else _described(options)
            with status_line(self.stderr) as show:
                mapped = source_read(source, lambda _, what: show(f"reading {what}"))
            if options["verb"] == "export":
                self.stderr.write(_skipped_text(mapped), style_func=str, ending="")
                self.stdout.write(document_yaml({"version": VERSION, **mapped.document}), ending="")
            else:
                self._apply(mapped, options)

    def _apply(self, mapped: Mapped, options: dict[str, Any]) -> None:
        is_diff = options["verb"] == "diff"
        with status_line(self.stderr) as show:
            outcome = config_apply(
                mapped.document,
                actor=command_actor(),
                source=f"NetBox {options['source'] or options['url']}",
                digest=options.get("digest", ""),
                progress=lambda done, total: show(f"{done} of {total} objects"),
                is_dry_run=is_diff,
            )
        if options["json"]:
            text = write_document({**outcome.data(), "skipped": mapped.skipped}, "json")
        else:
            text = outcome_report(outcome, is_diff=is_diff, notes=_skipped_text(mapped))
        self.stdout.write(text, ending="")
        if outcome.changes and options.get("exit_code"):
            sys.exit(EXIT_DIFFERENCES)


def _add_source_arguments(parser: argparse.ArgumentParser) -> None:
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument("--source", metavar="NAME", help="use a stored source with its token and filters")
    where.add_argument("--url", help=f"the URL of NetBox; the token is read from ${TOKEN_VARIABLE}")
    parser.add_argument("--token-file", type=Path, metavar="FILE", help="read the token from this file")
    parser.add_argument("--ca-file", type=Path, metavar="FILE", help="trust these PEM certificates")
    parser.add_argument(
        "--role",
        action="append",
        metavar="SLUG=KIND",
        help="import devices with this role as this kind, such as router=gateway; repeatable",
    )
    for name, (_, text) in FILTERS.items():
        parser.add_argument(f"--{name}", action="append", metavar="SLUG", help=text)
    parser.add_argument("--prefix-site", action="store_true", help="prefix device names with the site")
    parser.add_argument(
        "--hub-interface",
        metavar="DEVICE:INTERFACE",
        help="import circuits with only one end at a site as tunnels to this interface",
    )


def _stored(options: dict[str, Any]) -> Source:
    for name in URL_OPTIONS:
        if options[name]:
            raise InvalidInputError(f"--{name.replace('_', '-')}", "cannot be combined with --source")
    source = Source.objects.filter(name=printable(options["source"])).first()
    if source is None:
        names = ", ".join(Source.objects.values_list("name", flat=True)) or "none"
        raise InvalidInputError("--source", f"is not a stored source; stored sources: {names}")
    return source


def _described(options: dict[str, Any]) -> Source:
    """Return an unsaved source with the command's options."""
    token_file, ca_file = options["token_file"], options["ca_file"]
    token = read_text(token_file, MAX_SECRET_BYTES) if token_file else os.environ.get(TOKEN_VARIABLE, "")
    if not token.strip():
        raise InvalidInputError("token", f"is missing; set {TOKEN_VARIABLE} or use --token-file")
    source = Source(
        name="command-line",
        url=options["url"],
        token=token,
        ca_certificate=read_text(ca_file) if ca_file else "",
        roles=parse_roles(" ".join(options["role"] or ())),
        prefix_site=options["prefix_site"],
        hub_interface=options["hub_interface"] or "",
    )
    for name, (field, _) in FILTERS.items():
        if options[name]:
            if not (
                slugs := split_list(" ".join(options[name]))
            ):  # an unset shell variable must not select all
                raise InvalidInputError(f"--{name}", "must not be empty")
            setattr(source, field, slugs)
    source_check(source)
    return source


def _skipped_text(mapped: Mapped) -> str:
    return "".join(f"Skipped {each['kind']} {each['name']}: {each['reason']}\n" for each in mapped.skipped)


def parse_roles(text: str) -> dict[str, str]:
    """Return the mapping in a text such as ``router=gateway, nfv-host=server``.

    Raises:
        InvalidInputError: of the field ``roles``.
    """
    roles: dict[str, str] = {}
    for item in split_list("=".join(part.strip() for part in text.split("="))):
        role, _, kind = item.partition("=")
        if not role or not kind:
            raise InvalidInputError(
                "roles", "must be pairs of a role's slug and a kind, such as router=gateway"
            )
        if roles.setdefault(role, kind.lower()) != kind.lower():
            raise InvalidInputError("roles", f"maps {role[:100]} to two kinds")
    return roles
