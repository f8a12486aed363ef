import django.core.validators
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0007_former_device'),
    ]

    operations = [
        migrations.AddField(
            model_name='link',
            name='tunnel_port',
            field=models.PositiveIntegerField(blank=True, help_text="for a link over the Internet: the UDP port, open at the headquarters' gateway, of its WireGuard tunnel, 40000 to 59999, another for each link; empty: routed directly", null=True, unique=True, validators=[django.core.validators.MinValueValidator(40000), django.core.validators.MaxValueValidator(59999)]),
        ),
    ]
