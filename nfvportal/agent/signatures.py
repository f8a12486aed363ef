"""Checks an agent update against the public keys pinned on the device. Signatures are those of ``ssh-keygen -Y``."""

import io
import re
import subprocess
import tempfile
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from nfvportal import __version__
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import COMMAND_TIMEOUT_S, find_program

# Beside the agent's archive. While it exists, no update is installed without a signature, even if it is empty.
KEYS_FILE: Final = "signing_keys"
# A signature that the same key made for another purpose is not valid here.
NAMESPACE: Final = "nfvportal-agent"
SIGNATURE_MAX_BYTES: Final = 16_384
_KEY: Final = re.compile(r"(?:ssh|ecdsa|sk)-[a-z0-9@.-]+ AAAA[A-Za-z0-9+/]+=*")
# The last one decides; the first only distinguishes the causes.
_CHECKS: Final = (
    (
        f"check-novalidate -n {NAMESPACE}",
        f"is not of this version's agent.zip, or was not made with -n {NAMESPACE}",
    ),
    (f"verify -f signers -I agent -n {NAMESPACE}", "was not made with a pinned key"),
)
_VERSION: Final = re.compile(r'^__version__ = "([0-9.]+)', re.MULTILINE)


def keys_in(field: str, text: str) -> list[str]:
    """Return the OpenSSH public keys in a text, without their comments.

    Raises:
        InvalidInputError: it has none.
    """
    lines = (line for line in text.splitlines() if not line.lstrip().startswith("#"))
    if keys := [key for line in lines for key in _KEY.findall(line)]:
        return keys
    raise InvalidInputError(field, "must hold an OpenSSH public key, such as ssh-ed25519 AAAA...")


def signature_check(archive: bytes, signature: bytes, keys: Sequence[str]) -> None:
    """Return only if one of the keys signed the archive.

    Raises:
        InvalidInputError: none did.
        OSError: ``ssh-keygen`` is not installed.
    """
    with tempfile.TemporaryDirectory(prefix="nfv-signature-") as folder:
        Path(folder, "signers").write_text("".join(f"agent {key}\n" for key in keys))
        Path(folder, "signature").write_bytes(signature)
        for options, cause in _CHECKS:
            try:
                subprocess.run(
                    [find_program("ssh-keygen"), "-Y", *options.split(), "-s", "signature"],
                    input=archive, cwd=folder, capture_output=True, check=True, timeout=COMMAND_TIMEOUT_S,
                )  # fmt: skip
            except subprocess.SubprocessError as error:
                raise InvalidInputError("signature", cause) from error


def version_check(archive: bytes) -> None:
    """Raise ``InvalidInputError`` if a signed archive is older than this agent, and so may have known faults."""
    try:
        with zipfile.ZipFile(io.BytesIO(archive)) as files:
            (version,) = _VERSION.findall(files.read("nfvportal/__init__.py").decode())
    except (zipfile.BadZipFile, KeyError, ValueError) as error:
        raise InvalidInputError("update", "is not an agent") from error
    if _numbers(version) < _numbers(__version__):
        raise InvalidInputError("update", f"has version {version}, which is older than {__version__}")


def _numbers(version: str) -> list[int]:
    return [int(part) for part in re.findall("[0-9]+", version)[:3]]
