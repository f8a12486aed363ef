"""TLS clients whose certificates are text, not files."""

import os
import ssl


def client_context(ca_certificate: str, certificate: str, key: str) -> ssl.SSLContext:
    """Return a context from PEM texts. Without a CA it trusts the system's, and without a certificate it shows none.

    Raises:
        ValueError: certificates or key cannot be used; says which.
    """
    try:
        context = ssl.create_default_context(cadata=ca_certificate or None)
    except (ssl.SSLError, ValueError, TypeError) as error:
        raise ValueError("the CA certificate is not in PEM format") from error
    # Python 3.13 sets this flag, which rejects certificates from ovs-pki that the servers themselves accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if certificate:
        # OpenSSL takes a file only: this one is in memory, so that the key never is on a disk.
        with os.fdopen(os.memfd_create("client"), "w") as file:
            file.write(f"{certificate}\n{key}\n")
            file.flush()
            try:
                # A key with a password would be asked for at the terminal.
                context.load_cert_chain(f"/proc/self/fd/{file.fileno()}", password="")
            except (ssl.SSLError, ValueError) as error:
                raise ValueError(
                    "client certificate and key must be in PEM format, match, and have no passphrase"
                ) from error
    return context
