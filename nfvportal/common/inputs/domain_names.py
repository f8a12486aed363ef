"""International domain names as clients send them. Agents have only the standard library."""

import re
from encodings.idna import ToASCII, nameprep
from typing import Final

# Python's codec follows IDNA 2003, which replaces or removes these. Clients follow IDNA 2008, which keeps them.
_KEPT: Final = re.compile("([\u00df\u03c2\u200c\u200d])")
_DOTS: Final = re.compile("[.\u3002\uff0e\uff61]")


def ascii_name(name: str) -> bytes:
    """Return a name in the form that DNS, HTTP and TLS carry. Raises ``UnicodeError`` for an invalid one.

    >>> ascii_name("Bücher.example"), ascii_name("Straße.example")
    (b'xn--bcher-kva.example', b'xn--strae-oqa.example')
    """
    return b".".join(_ascii_label(label) for label in _DOTS.split(name.removesuffix(".")))


def _ascii_label(label: str) -> bytes:
    parts = _KEPT.split(label.replace("\u1e9e", "\u00df"))
    if len(parts) == 1:
        return ToASCII(label)
    parts[::2] = map(nameprep, parts[::2])
    return ToASCII("xn--" + "".join(parts).encode("punycode").decode())
