"""Reads the claims of an OpenID Connect login, which providers spread over the ID token and the userinfo response."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Claims:
    """Both sets of claims of one login."""

    id_token: Mapping[str, Any]
    userinfo: Mapping[str, Any]

    @classmethod
    def of(cls, extra_data: Mapping[str, Any]) -> "Claims":
        """Read what allauth keeps of a login."""
        return cls(extra_data.get("id_token") or {}, extra_data.get("userinfo") or {})

    @property
    def is_consistent(self) -> bool:
        """Whether both describe the same user, as OpenID Connect Core 1.0, section 5.3.2, requires."""
        return not (self.id_token and self.userinfo) or str(self.id_token.get("sub")) == str(
            self.userinfo.get("sub")
        )

    def text(self, *names: str) -> str:
        """Return the first of these claims that has a text, or an empty string."""
        values = (source.get(name) for name in names for source in (self.userinfo, self.id_token))
        return next((value for value in values if value and isinstance(value, str)), "")

    def groups(self, path: str) -> set[str] | None:
        """Return the values of a claim such as ``groups`` or ``realm_access.roles``; ``None`` if it was not sent."""
        found = [
            value for source in (self.id_token, self.userinfo) if (value := _at(source, path)) is not None
        ]
        lists = (value if isinstance(value, list | dict) else [value] for value in found)
        return {str(item) for items in lists for item in items} if found else None

    def is_withheld(self, path: str) -> bool:
        """Whether the provider sent a reference in place of a claim, as Entra ID does for more than 200 groups."""
        return self.groups(path) is None and any(
            path in (source.get("_claim_names") or ()) or (path == "groups" and source.get("hasgroups"))
            for source in (self.id_token, self.userinfo)
        )


def _at(value: Any, path: str) -> Any:
    """Follow a dotted path. Names may contain dots themselves: URLs and Keycloak's client IDs do."""
    if not isinstance(value, Mapping):
        return None
    if path in value:
        return value[path]
    nested = (_at(value[name], path[len(name) + 1 :]) for name in value if path.startswith(f"{name}."))
    return next((found for found in nested if found is not None), None)
