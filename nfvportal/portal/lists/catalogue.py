"""Well-known public lists that the pages offer. The portal downloads one only after an administrator has chosen it."""

from typing import Final, NamedTuple

_HAGEZI: Final = "https://raw.githubusercontent.com/hagezi/dns-blocklists/main/wildcard/{}-onlydomains.txt"


class PublicList(NamedTuple):
    """``name`` is the category, and the name that the list gets in the portal."""

    name: str
    title: str
    url: str
    licence: str = "GPL-3.0"

    def __str__(self) -> str:
        return f"{self.name}: {self.title} ({self.licence})"


PUBLIC_LISTS: Final = {
    each.name: each
    for each in (
        PublicList("malware", "HaGeZi Threat Intelligence Feeds, medium", _HAGEZI.format("tif.medium")),
        PublicList("advertising", "HaGeZi Multi Light", _HAGEZI.format("light")),
        PublicList("adult", "HaGeZi NSFW", _HAGEZI.format("nsfw")),
        PublicList("gambling", "HaGeZi Gambling, medium", _HAGEZI.format("gambling.medium")),
    )
}
