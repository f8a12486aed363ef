"""TLS options in the address of Valkey."""

from urllib.parse import parse_qsl, quote, urlencode, urlsplit

YES = {"true", "t", "yes", "y", "1"}
NO = {"false", "f", "no", "n", "0"}


def valkey_url_verified(url: str) -> str:
    """Return the URL for all clients: with ``rediss://``, it requires a valid certificate for the host name.

    Celery's transport verifies nothing without these options. Those that the operator gave, such as
    ``ssl_ca_certs``, stay.

    Raises:
        ValueError: one of the two options has an unknown value.
    """
    parts = urlsplit(url)
    if parts.scheme != "rediss":
        return url
    options = dict(parse_qsl(parts.query))
    required = options.get("ssl_cert_reqs", "required").lower().removeprefix("cert_")
    if required not in {"required", "optional", "none"}:
        raise ValueError("ssl_cert_reqs must be required, optional or none")
    checks_name = options.get("ssl_check_hostname", "true").lower()
    if checks_name not in YES | NO:
        raise ValueError("ssl_check_hostname must be true or false")
    options["ssl_cert_reqs"] = required
    options["ssl_check_hostname"] = "true" if checks_name in YES and required != "none" else "false"
    options.setdefault("ssl_exclude_verify_flags", "VERIFY_X509_STRICT")  # as in ``nfvportal.sdk.tls``
    return parts._replace(query=urlencode(options, safe="/", quote_via=quote)).geturl()
