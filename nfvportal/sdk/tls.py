"""Makes the context of every TLS client. It is in the SDK, which imports no other part of the product."""

import os
import ssl


def client_context(
    ca_certificate: str = "",
    certificate: str = "",
    key: str = "",
    *,
    ca_file: str | os.PathLike[str] | None = None,
) -> ssl.SSLContext:
    """Return a context from PEM texts. Without a CA it trusts the system's, and without a certificate it shows none.

    Raises:
        OSError: ``ca_file`` cannot be read or has no certificate.
        ValueError: certificates or key cannot be used; says which.
    """
    try:
        context = ssl.create_default_context(cafile=ca_file, cadata=ca_certificate or None)
    except (ssl.SSLError, ValueError, TypeError) as error:
        if ca_file:
            raise
        raise ValueError("the CA certificate is not in PEM format") from error
    # Python 3.13 sets this flag, which rejects private CAs that curl and browsers accept: those of a plain
    # `openssl req -x509` and of ovs-pki have no key usage extension.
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
