"""Reads the certificates and the private key of a peer. Functions raise ``InvalidInputError``."""

import re
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from nfvportal.common.errors import InvalidInputError

MIN_RSA_BITS: Final = 2048
_CURVES: Final = ("secp256r1", "secp384r1")
_CERTIFICATES: Final = re.compile(
    r"(-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----\s*)+"
)


def certificates_of(field: str, text: str) -> list[x509.Certificate]:
    """Return the certificates of a text. It may hold nothing else, because viewers can read it."""
    try:
        if _CERTIFICATES.fullmatch(text):
            return x509.load_pem_x509_certificates(text.encode())
    except ValueError:
        pass
    raise InvalidInputError(
        field, "must be PEM, from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----"
    )


def subject_of(certificate: x509.Certificate) -> str:
    """Return a certificate's subject, in the order of IKE identities."""
    return ", ".join(each.rfc4514_string() for each in certificate.subject.rdns)


def credentials_check(certificate: str, private_key: str, ca_certificate: str, local_id: str) -> None:
    """Check that they belong together, and that strongSwan can use them."""
    own, *others = certificates_of("certificate", certificate)
    if others:
        raise InvalidInputError("certificate", "must be the gateway's certificate alone, without its CA")
    if local_id and _compact(local_id) not in map(_compact, _identities(own)):
        raise InvalidInputError(
            "local_id", f"must be empty, or in the certificate: {'; '.join(_identities(own))}"
        )
    try:
        key = load_pem_private_key(private_key.encode(), None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise InvalidInputError(
            "private_key", "must be a private key as PEM, without a passphrase"
        ) from error
    is_rsa = isinstance(key, rsa.RSAPrivateKey) and key.key_size >= MIN_RSA_BITS
    if not (is_rsa or (isinstance(key, ec.EllipticCurvePrivateKey) and key.curve.name in _CURVES)):
        raise InvalidInputError("private_key", f"must be RSA of at least {MIN_RSA_BITS} bits, P-256 or P-384")
    if key.public_key() != own.public_key():
        raise InvalidInputError("private_key", "does not belong to the certificate")
    for authority in certificates_of("ca_certificate", ca_certificate):
        if not any(
            isinstance(each.value, x509.BasicConstraints) and each.value.ca for each in authority.extensions
        ):
            raise InvalidInputError("ca_certificate", f"{subject_of(authority)} is not a CA")


def _identities(certificate: x509.Certificate) -> list[str]:
    alternatives = (
        each.value for each in certificate.extensions if isinstance(each.value, x509.SubjectAlternativeName)
    )
    return [subject_of(certificate), *(str(name.value) for names in alternatives for name in names)]


def _compact(identity: str) -> str:
    return identity.replace(", ", ",").lower()
