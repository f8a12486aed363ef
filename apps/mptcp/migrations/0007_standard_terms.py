"""Standard terms in labels and help texts; no stored value changes."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("mptcp", "0006_fallback"),
    ]

    operations = [
        migrations.AlterModelOptions(
            name="observer",
            options={"ordering": ("domain", "number"), "verbose_name": "observation point"},
        ),
        migrations.AlterModelOptions(
            name="verdict",
            options={"ordering": ("-id",), "verbose_name": "block rule"},
        ),
        migrations.AlterField(
            model_name="associationdomain",
            name="worked_at",
            field=models.DateTimeField(blank=True, null=True, verbose_name="processed at"),
        ),
        migrations.AlterField(
            model_name="associationdomain",
            name="worked_by",
            field=models.CharField(blank=True, default="", max_length=100, verbose_name="processed by"),
        ),
        migrations.AlterField(
            model_name="connection",
            name="client",
            field=models.CharField(blank=True, default="", help_text="of the first subflow", max_length=60),
        ),
        migrations.AlterField(
            model_name="connection",
            name="fallback_s",
            field=models.FloatField(blank=True, help_text="time of the fallback to plain TCP", null=True),
        ),
        migrations.AlterField(
            model_name="connection",
            name="fallback_words",
            field=models.CharField(blank=True, default="", max_length=200, verbose_name="fallback reason"),
        ),
        migrations.AlterField(
            model_name="connection",
            name="server",
            field=models.CharField(blank=True, default="", help_text="of the first subflow", max_length=60),
        ),
        migrations.AlterField(
            model_name="observer",
            name="told",
            field=models.JSONField(blank=True, default=dict, verbose_name="statistics"),
        ),
        migrations.AlterField(
            model_name="observer",
            name="told_at",
            field=models.DateTimeField(blank=True, null=True, verbose_name="reported at"),
        ),
        migrations.AlterField(
            model_name="subscription",
            name="secret_sealed",
            field=models.TextField(editable=False, verbose_name="encrypted secret"),
        ),
    ]
