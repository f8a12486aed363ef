"""Tables of Suricata's rule sets and signature overrides."""

from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models


class RuleSet(models.Model):
    """Suricata rules that the portal distributes; see ``services/rule_sets.py``.

    Chains run ``current``. During a rollout, those in ``candidate_chains`` run ``candidate``.
    """

    name = models.SlugField(
        max_length=63, unique=True, help_text="Chains list it in the parameter rule_sets."
    )
    url = models.CharField(
        "URL",
        max_length=500,
        blank=True,
        default="",
        help_text="A .rules file or an archive of them. Leave it empty to upload the rules.",
    )
    fetch_every_h = models.PositiveIntegerField(
        "fetch every, hours", default=24, validators=[MinValueValidator(1), MaxValueValidator(8760)]
    )
    stage_size = models.PositiveIntegerField(
        "chains per stage",
        default=20,
        validators=[MinValueValidator(1), MaxValueValidator(1000)],
        help_text="The first stage is always one chain.",
    )
    pause_s = models.PositiveIntegerField(
        "watch each stage for, s",
        default=60,
        validators=[MaxValueValidator(3600)],
        help_text="Lost traffic in this time takes the update back.",
    )
    current = models.ForeignKey(
        "RuleSetVersion", null=True, blank=True, on_delete=models.SET_NULL, related_name="+", editable=False
    )
    candidate = models.ForeignKey(
        "RuleSetVersion", null=True, blank=True, on_delete=models.SET_NULL, related_name="+", editable=False
    )
    candidate_chains = models.JSONField(default=list, blank=True, editable=False)
    fetched_at = models.DateTimeField(null=True, blank=True, editable=False)
    validators = models.JSONField(default=dict, blank=True, editable=False)  # of the last download
    error = models.TextField(blank=True, default="", editable=False)

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name


class RuleSetVersion(models.Model):
    """The rules of one upload or download, compressed with gzip. ``error`` is why its last rollout failed."""

    rule_set = models.ForeignKey(RuleSet, on_delete=models.CASCADE, related_name="versions")
    sha256 = models.CharField(max_length=64, db_index=True)
    content = models.BinaryField()
    source = models.CharField(max_length=200)
    rule_count = models.PositiveIntegerField()
    skipped_count = models.PositiveIntegerField()
    first_skipped = models.CharField(max_length=400, blank=True, default="")
    error = models.TextField(blank=True, default="")
    created_at = models.DateTimeField(auto_now_add=True)
    created_by = models.CharField(max_length=150, blank=True, default="")

    class Meta:
        ordering = ("-id",)
        constraints = [
            models.UniqueConstraint(fields=["rule_set", "sha256"], name="version_once_per_rule_set")
        ]

    def __str__(self) -> str:
        return f"{self.rule_set} {self.sha256[:12]}"


class SignatureAction(models.TextChoices):
    """What a signature does instead of what its rule says."""

    DISABLED = "disabled", "Disabled"
    ALERT = "alert", "Alert only"
    DROP = "drop", "Drop"


class SignatureOverride(models.Model):
    """Another action for a Suricata signature, wherever its rule comes from."""

    sid = models.PositiveBigIntegerField(
        "signature ID", validators=[MinValueValidator(1), MaxValueValidator(2**32 - 1)]
    )
    action = models.CharField(max_length=8, choices=SignatureAction.choices)
    chain = models.CharField(
        max_length=64,
        default="*",
        help_text="A chain, which includes its copies, or * for all chains.",
    )
    note = models.CharField(max_length=200, blank=True, default="")

    class Meta:
        ordering = ("sid", "chain")
        constraints = [models.UniqueConstraint(fields=["sid", "chain"], name="override_once_per_chain")]

    def __str__(self) -> str:
        return f"signature {self.sid} in {'all chains' if self.chain == '*' else self.chain}"
