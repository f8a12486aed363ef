"""Tables of block lists and their versions, and of the groups that rules name."""

from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models

from nfvportal.common.inputs.groups import ADDRESSES, PORTS

TYPED_LENGTH_MAX = 2_000_000


class Kind(models.TextChoices):
    """What a list holds."""

    NAMES = "names", "Names, for web filters"
    ADDRESSES = "addresses", "Addresses, for zone rules"


class BlockList(models.Model):
    """Its source is ``url``, ``entries``, ``countries`` or else an upload. Devices get ``current``."""

    name = models.SlugField(max_length=63, unique=True, help_text="Web filters and zone rules refer to it.")
    kind = models.CharField("holds", max_length=9, choices=Kind.choices, default=Kind.NAMES)
    url = models.CharField("URL", max_length=500, blank=True, default="", help_text="Subscribes to a list.")
    entries = models.TextField(
        max_length=TYPED_LENGTH_MAX,
        blank=True,
        default="",
        help_text="One per line: plain, or as in a hosts, AdBlock or dnsmasq file.",
    )
    countries = models.JSONField(default=list, blank=True, help_text="Two-letter codes, such as DE.")
    fetch_every_h = models.PositiveIntegerField(
        "update every, hours", default=24, validators=[MinValueValidator(1), MaxValueValidator(8760)]
    )
    allows_public_suffixes = models.BooleanField(
        "allow public suffixes",
        default=False,
        help_text="An entry such as zip or co.uk then blocks every site below it. Otherwise it is skipped.",
    )
    current = models.ForeignKey(
        "ListVersion", null=True, blank=True, on_delete=models.SET_NULL, related_name="+", editable=False
    )
    fetched_at = models.DateTimeField(null=True, blank=True, editable=False)
    validators = models.JSONField(default=dict, blank=True, editable=False)  # of the last download
    error = models.TextField(blank=True, default="", editable=False)

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name

    def get_absolute_url(self) -> str:
        """Return its place on the page of all lists."""
        return f"/lists/#list-{self.name}"

    @property
    def is_fetched(self) -> bool:
        """Whether the portal updates it periodically."""
        return bool(self.url or self.countries)


class ListUpload(models.Model):
    """The file that was last uploaded. It stays, because a change of the list's settings reads it again."""

    block_list = models.OneToOneField(BlockList, on_delete=models.CASCADE, primary_key=True, related_name="+")
    file_name = models.CharField(max_length=200)
    content = models.BinaryField()

    def __str__(self) -> str:
        return self.file_name


class ListVersion(models.Model):
    """``content`` has a sorted entry on each line, compressed with gzip.

    ``skipped`` has the first such lines. ``settings`` is a digest of the list's source as it was then: only versions of
    one source are compared.
    """

    block_list = models.ForeignKey(BlockList, on_delete=models.CASCADE, related_name="versions")
    sha256 = models.CharField(max_length=64, db_index=True)
    content = models.BinaryField()
    source = models.CharField(max_length=200)
    settings = models.CharField(max_length=64)
    entry_count = models.PositiveIntegerField()
    skipped_count = models.PositiveIntegerField()
    skipped = models.JSONField(default=list)
    created_at = models.DateTimeField(auto_now_add=True)

    class Meta:
        ordering = ("-id",)
        constraints = [models.UniqueConstraint(fields=["block_list", "sha256"], name="version_once_per_list")]

    def __str__(self) -> str:
        return f"{self.block_list} {self.sha256[:12]}"


class RuleGroup(models.Model):
    """Addresses or ports under one name. An entry is a member, a member with a comment, or only a comment."""

    name = models.CharField(
        max_length=64, unique=True, help_text="Rules refer to it as addresses:NAME or ports:NAME."
    )
    kind = models.CharField(
        "holds", max_length=9, default=ADDRESSES, choices={ADDRESSES: "Addresses and hosts", PORTS: "Ports"}
    )
    entries = models.JSONField(
        help_text="Addresses, prefixes, ranges such as 10.1.1.5-10.1.1.20 and host names; or services such as "
        "tcp:80,443. A # starts a comment."
    )

    class Meta:
        verbose_name = "address or port group"
        verbose_name_plural = "address and port groups"
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name

    def get_absolute_url(self) -> str:
        """Return the page of all groups."""
        return "/lists/groups/"

    @property
    def reference(self) -> str:
        """How rules name it."""
        return f"{self.kind}:{self.name}"

    @property
    def members(self) -> tuple[str, ...]:
        """Its distinct entries, without the comments."""
        return tuple(dict.fromkeys(filter(None, (each.partition("#")[0].strip() for each in self.entries))))
