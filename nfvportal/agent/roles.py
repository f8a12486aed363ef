"""The roles that this agent can run, from the manifests of the apps."""

from pkgutil import resolve_name
from typing import cast

from nfvportal.agent.role import Role, RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.discovery import device_names, manifest_of

DECLARED = {name: role for app in device_names() for name, role in manifest_of(app).roles.items()}
# Role -> its class.
ROLES: dict[str, str] = {name: role.implementation for name, role in DECLARED.items()}
# Role -> the module that compiles its kernels. A new version runs it before it takes over, so packets do not wait.
MAKING: dict[str, str] = {name: role.kernels for name, role in DECLARED.items() if role.kernels}
ROLLING_BACK: set[str] = {name for name, role in DECLARED.items() if role.rolls_back}
KEEPING_DATA: set[str] = {name for name, role in DECLARED.items() if role.keeps_data}


def load_role(name: str, context: RoleContext) -> Role:
    """Import a role and make one.

    Raises:
        InvalidInputError: no role of that name.
    """
    if name not in ROLES:
        raise InvalidInputError("role", f"must be one of {', '.join(sorted(ROLES))}, not {name!r}")
    return cast(Role, resolve_name(ROLES[name])(context))
