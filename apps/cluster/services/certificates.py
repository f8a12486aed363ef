"""The certificate authority of one deployed cluster."""

from base64 import b64decode, b64encode
from datetime import UTC, datetime, timedelta
from ipaddress import IPv4Address
from typing import Final, NamedTuple, Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

# A cluster must keep working without the portal, so access ends by revocation and not by expiry.
LIFETIME: Final = timedelta(days=20 * 365)
CLOCK_SKEW: Final = timedelta(days=1)
ISSUER: Final = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "nfvportal cluster CA")])


class Authority(NamedTuple):
    """A CA's certificate and private key, as PEM."""

    certificate: str
    key: str

    @classmethod
    def create(cls) -> Self:
        """Return a new CA."""
        key = ec.generate_private_key(ec.SECP256R1())
        usage = x509.KeyUsage(
            key_cert_sign=True, crl_sign=True, digital_signature=False, content_commitment=False,
            key_encipherment=False, data_encipherment=False, key_agreement=False, encipher_only=False,
            decipher_only=False,
        )  # fmt: skip
        return cls(*_sign(ISSUER, key, key, [x509.BasicConstraints(ca=True, path_length=0), usage]))

    def issue(self, *, address: str = "", common_name: str = "") -> tuple[str, str]:
        """Return a client certificate and its key.

        Args:
            address: makes it also valid for the server at this address.
            common_name: only for peers; etcd's HTTP gateway rejects clients that have one.
        """
        subject = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, "nfvportal")]
        if common_name:
            subject.append(x509.NameAttribute(NameOID.COMMON_NAME, common_name))
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH, *([ExtendedKeyUsageOID.SERVER_AUTH] if address else [])]
        extensions: list[x509.ExtensionType] = [x509.ExtendedKeyUsage(usages)]
        if address:
            extensions.append(x509.SubjectAlternativeName([x509.IPAddress(IPv4Address(address))]))
        return _sign(x509.Name(subject), ec.generate_private_key(ec.SECP256R1()), self._signer(), extensions)

    def revocation_list(self, previous: str = "", *certificates: str) -> str:
        """Return a revocation list, DER in base64, with the entries of a previous one and more certificates."""
        now = datetime.now(UTC)
        entries = list(x509.load_der_x509_crl(b64decode(previous))) if previous else []
        for certificate in certificates:
            serial = x509.load_pem_x509_certificate(certificate.encode()).serial_number
            entries.append(
                x509.RevokedCertificateBuilder().serial_number(serial).revocation_date(now).build()
            )
        builder = x509.CertificateRevocationListBuilder().issuer_name(ISSUER).last_update(now)
        for entry in entries:
            builder = builder.add_revoked_certificate(entry)
        signed = builder.next_update(now + LIFETIME).sign(self._signer(), hashes.SHA256())
        return b64encode(signed.public_bytes(serialization.Encoding.DER)).decode()

    def _signer(self) -> ec.EllipticCurvePrivateKey:
        key = serialization.load_pem_private_key(self.key.encode(), None)
        assert isinstance(key, ec.EllipticCurvePrivateKey)
        return key


def _sign(
    subject: x509.Name,
    key: ec.EllipticCurvePrivateKey,
    signer: ec.EllipticCurvePrivateKey,
    extensions: list[x509.ExtensionType],
) -> tuple[str, str]:
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(ISSUER, subject, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(now - CLOCK_SKEW).not_valid_after(now + LIFETIME)
    identifiers = (  # Python 3.13 requires them
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()),
    )
    for extension in (*extensions, *identifiers):
        builder = builder.add_extension(
            extension, isinstance(extension, x509.BasicConstraints | x509.KeyUsage)
        )
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return builder.sign(signer, hashes.SHA256()).public_bytes(pem).decode(), private.decode()
