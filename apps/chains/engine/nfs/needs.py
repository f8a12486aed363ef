"""Reads what an NF type declares that it needs, from a manifest, a class or an administrator's file."""

from nfvportal.common.checks import fields_of, flag_of, list_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.nf import Needs


def needs_of(field: str, value: object) -> Needs:
    """Return checked needs; raises ``InvalidInputError``."""
    row, default = fields_of(field, value, optional=("memory_mb", "reads", "network")), Needs()
    reads, dot = row.get("reads", []), f"{field}." if field else ""
    paths = list_of(
        f"{dot}reads", list(reads) if isinstance(reads, tuple | set | frozenset) else reads, 0, 256
    )
    for index, path in enumerate(paths):
        if not text_of(f"{dot}reads[{index}]", path, 1024).startswith("/"):
            raise InvalidInputError(f"{dot}reads[{index}]", "must be an absolute path")
    return Needs(
        memory_mb=whole_of(f"{dot}memory_mb", row.get("memory_mb", default.memory_mb), 16, 1 << 20),
        reads=tuple(paths),
        network=flag_of(f"{dot}network", row.get("network", default.network)),
    )
