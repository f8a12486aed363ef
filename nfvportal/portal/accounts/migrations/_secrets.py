"""How the migrations that sealed or hid stored secrets found them. Changing it changes those migrations."""

import json
import re

from cryptography.fernet import Fernet
from django.conf import settings

SECRET = re.compile("key|secret|token|password", re.IGNORECASE)


def _changed(value, change):
    if isinstance(value, list):
        return [_changed(each, change) for each in value]
    if not isinstance(value, dict):
        return value
    return {
        name: change(each) if SECRET.search(name) and each and each is not True else _changed(each, change)
        for name, each in value.items()
    }


def without_secrets(value):
    return _changed(value, lambda secret: "secret")


def with_sealed_secrets(value):
    def sealed(secret):
        if isinstance(secret, str) and secret.startswith("sealed:"):
            return secret
        return "sealed:" + Fernet(settings.FIELD_KEYS[0]).encrypt(json.dumps(secret).encode()).decode()

    return _changed(value, sealed)
