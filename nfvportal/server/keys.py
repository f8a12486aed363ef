"""Keys of a development portal: made at the first start, kept in ``secrets.json``, readable by its owner only."""

import base64
import json
import secrets

from nfvportal.agent.files import replace_json
from nfvportal.environment.paths import Paths
from nfvportal.server.errors import SuperviseError


def keys_ensure(paths: Paths) -> dict[str, str]:
    """Return ``secret_key`` and ``field_keys``; make and store them when there are none.

    Raises:
        SuperviseError: the file is there but cannot be read as our keys.
    """
    if paths.secrets.exists():
        try:
            stored = json.loads(paths.secrets.read_text())
            return {"secret_key": str(stored["secret_key"]), "field_keys": str(stored["field_keys"])}
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise SuperviseError(
                f"{paths.secrets} is corrupt ({error}). Restore it: stored secrets cannot be decrypted without it."
            ) from error
    made = {
        "secret_key": secrets.token_urlsafe(50),
        "field_keys": base64.urlsafe_b64encode(secrets.token_bytes(32)).decode(),
    }
    replace_json(paths.secrets, made)
    return made
