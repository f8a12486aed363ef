"""Turns the settings ``FILE_STORAGE`` and ``FILE_STORAGE_OPTIONS`` into an entry of Django's ``STORAGES``."""

import json
from importlib.util import find_spec
from typing import Any, Final

from django.core.exceptions import ImproperlyConfigured

BACKENDS: Final = {
    "auto": "nfvportal.portal.runtime.servers.storage.backends.AutomaticStorage",
    "local": "nfvportal.portal.runtime.servers.storage.backends.LocalStorage",
    "database": "nfvportal.portal.runtime.servers.storage.database.DatabaseStorage",
    "s3": "storages.backends.s3.S3Storage",
}
# By default django-storages keeps a whole file in memory while it is read.
S3_DEFAULTS: Final = {"max_memory_size": 16 << 20}


def storage_entry(name: str, options_text: str) -> dict[str, Any]:
    """Return the backend and its options. The backend is not imported: it may need Django's apps.

    Raises:
        ImproperlyConfigured: the backend is unknown or not installed, or the options are no JSON object.
    """
    backend = BACKENDS.get(name.lower(), name)
    if "." not in backend.strip("."):
        raise ImproperlyConfigured(
            f"FILE_STORAGE must be {', '.join(BACKENDS)} or the dotted name of a Django storage class, not {name!r}"
        )
    is_s3 = backend == BACKENDS["s3"]
    if is_s3 and not (find_spec("storages") and find_spec("boto3")):
        raise ImproperlyConfigured("FILE_STORAGE=s3 needs the extra s3: pip install 'django-storages[s3]'")
    try:
        options = json.loads(options_text or "{}")
    except ValueError as error:
        raise ImproperlyConfigured(f"FILE_STORAGE_OPTIONS is not valid JSON: {error}") from None
    if not isinstance(options, dict):
        raise ImproperlyConfigured(
            'FILE_STORAGE_OPTIONS must be a JSON object, such as {"bucket_name": "files"}'
        )
    if is_s3 and not options.get("bucket_name"):
        raise ImproperlyConfigured("FILE_STORAGE=s3 needs bucket_name in FILE_STORAGE_OPTIONS")
    return {"BACKEND": backend, "OPTIONS": {**S3_DEFAULTS, **options} if is_s3 else options}
