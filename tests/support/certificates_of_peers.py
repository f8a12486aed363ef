"""A private CA, and the certificates that it issues to both ends of an IPsec tunnel."""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


class Issued(NamedTuple):
    certificate: str
    private_key: str


class Authority:
    def __init__(self, name="Example CA", key=None):
        self._key, self._name = key or ec.generate_private_key(ec.SECP256R1()), _subject(name)
        self.certificate = self._signed(self._name, self._key, x509.BasicConstraints(True, None))

    def issue(self, host, key=None):
        """Return a certificate for ``O=Example, CN=HOST``, with the host as its alternative name."""
        key = key or ec.generate_private_key(ec.SECP256R1())
        name = x509.IPAddress(ip_address(host)) if host[-1].isdigit() and "." in host else x509.DNSName(host)
        certificate = self._signed(_subject(host), key, x509.SubjectAlternativeName([name]))
        text = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
        return Issued(certificate, text.strip())

    def _signed(self, subject, key, extension):
        now, day = datetime.now(UTC), timedelta(days=1)
        builder = x509.CertificateBuilder(
            self._name, subject, key.public_key(), x509.random_serial_number(), now - day, now + day
        )
        signed = builder.add_extension(extension, critical=False).sign(self._key, hashes.SHA256())
        return signed.public_bytes(Encoding.PEM).decode().strip()


def _subject(name):
    return x509.Name.from_rfc4514_string(f"CN={name},O=Example")
