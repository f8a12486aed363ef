import django.core.validators
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0020_site_time_zone'),
    ]

    operations = [
        migrations.AlterField(
            model_name='link',
            name='tunnel_port',
            field=models.PositiveIntegerField(blank=True, db_index=True, help_text='For a link over the Internet: the UDP port of its WireGuard tunnel on the headquarters gateway, 40000 to 59999, unique at each gateway. Leave empty for a directly routed link.', null=True, validators=[django.core.validators.MinValueValidator(40000), django.core.validators.MaxValueValidator(59999)]),
        ),
    ]
