"""Prepares a program's working directory, and starts or validates the program in it."""

import os
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from apps.chains.agent.hosts.confinement import program_confinement
from apps.chains.agent.hosts.programs.installed import missing_program, programs_folder
from apps.chains.engine.packets.capture_file import write_pcap
from apps.chains.engine.plane.bulk import releases_flows
from apps.chains.engine.programs.manifest import EMPTY_CAPTURE, Argument, Manifest, render_command
from apps.chains.engine.programs.rule_text import external_net
from apps.chains.engine.programs.templates import as_text, render_file
from nfvportal.agent.files import replace_text
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import SYSTEM_DIRECTORIES, at_normal_priority, find_program
from nfvportal.datapath.linux.confinement import Confinement
from nfvportal.datapath.linux.syscalls import die_with_parent
from nfvportal.sdk.nf_parameters import RELEASES_FLOWS


def write_files(manifest: Manifest, params: Mapping[str, Any], directory: Path) -> None:
    """Write the manifest's files and links. ``params`` have passed ``Manifest.checked``."""
    for name, template in manifest.files.items():
        replace_text(directory / name, render_file(template, _values(params)), 0o644)
    for name, candidates in manifest.links.items():
        paths = (programs_folder() / candidate for candidate in candidates)
        (directory / name).unlink(missing_ok=True)
        (directory / name).symlink_to(next((path for path in paths if os.access(path, os.R_OK)), os.devnull))


def launch(
    manifest: Manifest,
    command: Sequence[Argument],
    params: Mapping[str, Any],
    directory: Path,
    confinement: Confinement | None = None,
) -> subprocess.Popen[bytes]:
    """Start a command without a shell or the agent's environment, at normal priority. It ends with the calling thread.

    Raises:
        OSError: the program is missing or cannot be executed.
    """
    program, *arguments = render_command(command, _values(params))
    folders = [str(Path(find_program(name)).parent) for name in manifest.requires]
    path = os.pathsep.join([*folders, os.environ.get("PATH", os.defpath), *SYSTEM_DIRECTORIES])
    argv = [find_program(program), *arguments]
    return subprocess.Popen(
        at_normal_priority(*(confinement.command(*argv) if confinement else argv)),
        cwd=directory,
        env={"PATH": path, "HOME": str(directory), "TMPDIR": str(directory), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        preexec_fn=die_with_parent,
    )


def require_programs(manifest: Manifest) -> None:
    """Raise ``InvalidInputError``, with the package to install, if a program is missing."""
    if program := missing_program(manifest):
        raise InvalidInputError(
            "type", f"needs {program} on this server: install {manifest.requires[program]}"
        )


def validate(manifest: Manifest, params: Mapping[str, Any], inside: Path | None = None) -> None:
    """Run the manifest's ``check`` in a temporary directory. ``params`` have passed ``Manifest.checked``.

    Rule files are left out: the program skips their invalid rules, and loading them twice takes long.

    Args:
        inside: the program's working directory, if this process is already confined to it.

    Raises:
        InvalidInputError: the program rejects the configuration; the limit is its own message.
    """
    if (check := manifest.check) is None:
        return
    if manifest.has_rules:
        params = {**params, "rule_files": []}
    field = f"params.{check.parameter}" if check.parameter else "params"
    try:
        code, output = _run(manifest, check.command, params, inside)
    except subprocess.TimeoutExpired as error:
        limit = f"timed out after {manifest.timeout_s:g} s while {manifest.program} validated it"
        raise InvalidInputError(field, limit) from error
    except OSError as error:
        raise InvalidInputError("type", f"cannot run the check of {manifest.source}: {error}") from error
    if code and not (check.success and check.success.search(output)):
        message = manifest.error_message(output.splitlines()) or f"exit code {code}"
        raise InvalidInputError(field, f"{message} ({manifest.program})")


def _run(
    manifest: Manifest, command: Sequence[Argument], params: Mapping[str, Any], inside: Path | None
) -> tuple[int, str]:
    with tempfile.TemporaryDirectory(prefix="nfv-check-", dir=inside) as name:
        directory = Path(name)
        write_files(manifest, params, directory)
        with (directory / EMPTY_CAPTURE).open("wb") as file:
            write_pcap(file, ())
        confinement = None if inside else program_confinement(manifest, directory)
        if confinement:  # a check runs in the host's network namespace
            confinement = replace(confinement, capabilities=(), sockets=())
        with launch(manifest, command, params, directory, confinement) as process:
            try:
                output, _ = process.communicate(timeout=manifest.timeout_s)
            finally:
                process.kill()
    return process.returncode, output.decode(errors="replace")


def _values(params: Mapping[str, Any]) -> dict[str, Any]:
    return {
        "params": params,
        "programs_folder": str(programs_folder()),
        "external_net": external_net(as_text(params.get("home_net")).split(",")),
        RELEASES_FLOWS: releases_flows(params),
    }
