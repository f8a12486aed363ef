"""Bodies of requests: JSON. Django limits their size before this reads them, see ``DATA_UPLOAD_MAX_MEMORY_SIZE``."""

import json
from collections.abc import Mapping
from typing import IO, Any, NoReturn

from rest_framework.exceptions import ParseError
from rest_framework.parsers import JSONParser

from nfvportal.common.checks import nested_at_most
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import DEPTH_MAX, read_document
from nfvportal.common.inputs.text import decode
from nfvportal.portal.web.rest.typed import MAX_ITEMS


class BoundedJSONParser(JSONParser):
    """Accepts the encodings that editors write, rejects duplicate keys, and names the line of an error."""

    def parse(
        self,
        stream: IO[Any],
        media_type: str | None = None,
        parser_context: Mapping[str, Any] | None = None,
    ) -> Any:
        """Return the body's value.

        Raises:
            InvalidInputError: the body is not JSON, has a duplicate key, is nested too deeply, or is too long a list.
            ParseError: the body is blank.
        """
        data = stream.read()
        text = decode(data, "body", len(data), (parser_context or {}).get("encoding") or "")
        try:
            value = json.loads(text, object_pairs_hook=_unique, parse_constant=_reject)
        except (ValueError, RecursionError) as error:
            read_document(text, "body", syntax="json")  # slower, but names the line, field and cause
            raise ParseError("the body is not valid JSON") from error
        if isinstance(value, list) and len(value) > MAX_ITEMS:
            raise InvalidInputError("body", f"must have at most {MAX_ITEMS} items")
        return nested_at_most("body", value, DEPTH_MAX)


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(fields := dict(pairs)) < len(pairs):
        raise ValueError("duplicate key")
    return fields


def _reject(constant: str) -> NoReturn:
    raise ValueError(constant)
