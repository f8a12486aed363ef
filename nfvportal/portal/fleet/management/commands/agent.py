"""``nfvportal agent``: write the agent's archive for signing, or store its signature."""

import zipfile
from pathlib import Path
from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser

from nfvportal.agent.signatures import SIGNATURE_MAX_BYTES
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import read_text
from nfvportal.portal.fleet.agent_archive import agent_archive, agent_sha256
from nfvportal.portal.fleet.agent_signatures import signature_store


class Command(BaseCommand):
    """``export`` needs no database, so it also runs on the machine that holds the private key."""

    help = "Export the agent for signing, or add its signature."
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's arguments."""
        parser.add_argument("action", choices=("export", "add-signature"), help="what to do with the file")
        parser.add_argument("file", type=Path, help="the archive to write, or the signature to read")

    def handle(self, *args: Any, **options: Any) -> None:
        """Write or read the file."""
        try:
            if options["action"] == "export":
                options["file"].write_bytes(agent_archive())
                self.stdout.write(f"{agent_sha256()}  {options['file']}")
            elif zipfile.is_zipfile(options["file"]):
                raise CommandError(
                    f"{options['file']} is the archive; give its signature, which ends in .sig"
                )
            else:
                signature_store(read_text(options["file"], SIGNATURE_MAX_BYTES).replace("\r\n", "\n"))
                self.stdout.write("The signature is valid and stored. You can update the agents now.")
        except (InvalidInputError, OSError) as error:
            raise CommandError(str(error)) from error
