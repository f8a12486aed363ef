

import django.core.validators
import django.db.models.deletion
from django.conf import settings
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0019_summaries'),
        ('wan', '0043_answers_ping'),
        migrations.swappable_dependency(settings.AUTH_USER_MODEL),
    ]

    operations = [
        migrations.CreateModel(
            name='DynamicDns',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('name', models.CharField(help_text='E.g. vpn.example.com.', max_length=253, verbose_name='DNS name')),
                ('protocol', models.CharField(choices=[('dyndns2', 'dyndns2, over HTTPS'), ('nsupdate', 'RFC 2136, with a TSIG key of HMAC-SHA256')], default='dyndns2', help_text='Most providers of dynamic DNS offer dyndns2.', max_length=16)),
                ('server', models.CharField(help_text='The host that takes the updates, e.g. update.example.net.', max_length=200)),
                ('login', models.CharField(help_text='The user at the provider, or the name of the TSIG key.', max_length=200)),
                ('password_sealed', models.TextField(blank=True, default='', editable=False)),
                ('address_url', models.CharField(default='https://api.ipify.org/', help_text="Returns the caller's address. Only a line behind NAT without a public address needs it.", max_length=200, verbose_name='address lookup')),
                ('report', models.JSONField(default=dict, editable=False, help_text='uplink, address and error of the last update.')),
                ('gateway', models.OneToOneField(on_delete=django.db.models.deletion.CASCADE, related_name='dynamic_dns', to='inventory.device')),
            ],
            options={
                'verbose_name': 'dynamic DNS',
                'verbose_name_plural': 'dynamic DNS',
                'ordering': ('pk',),
            },
        ),
        migrations.CreateModel(
            name='PeopleGroup',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('name', models.CharField(help_text='Zone rules refer to it, e.g. sales.', max_length=63, unique=True)),
                ('sso_group', models.CharField(blank=True, default='', help_text='Also includes everyone whose role claim had this value at their last sign-in.', max_length=200, verbose_name='group at the SSO provider')),
                ('members', models.ManyToManyField(blank=True, related_name='+', to=settings.AUTH_USER_MODEL)),
            ],
            options={
                'verbose_name': 'group of people',
                'verbose_name_plural': 'groups of people',
                'ordering': ('name',),
            },
        ),
        migrations.CreateModel(
            name='RemoteAccess',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('endpoint', models.CharField(help_text='Where devices reach this site. With several lines, use a DNS name that follows the working one.', max_length=253, verbose_name='public name or address')),
                ('port', models.PositiveIntegerField(default=31820, help_text="A provider's router with NAT must forward it, and the next one, which a new key uses.", validators=[django.core.validators.MinValueValidator(1), django.core.validators.MaxValueValidator(65534)], verbose_name='UDP port')),
                ('is_full_tunnel', models.BooleanField(default=False, help_text='New files send all traffic through this site. Otherwise, only that for its networks.', verbose_name='full tunnel')),
                ('lifetime_days', models.PositiveIntegerField(default=90, help_text='A device then needs a new file.', validators=[django.core.validators.MinValueValidator(1), django.core.validators.MaxValueValidator(3650)], verbose_name='lifetime of a device (days)')),
                ('is_self_service', models.BooleanField(default=True, help_text='Every user with a role may. A device reaches only what a zone rule allows.', verbose_name='people add their own devices')),
                ('key_number', models.PositiveIntegerField(default=0, editable=False)),
                ('key_sealed', models.TextField(editable=False)),
                ('former_key_sealed', models.TextField(blank=True, default='', editable=False)),
                ('gateway', models.OneToOneField(on_delete=django.db.models.deletion.CASCADE, related_name='remote_access', to='inventory.device')),
            ],
            options={
                'verbose_name': 'remote access',
                'verbose_name_plural': 'remote access',
                'ordering': ('pk',),
            },
        ),
        migrations.CreateModel(
            name='RemoteDevice',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('name', models.CharField(help_text='E.g. laptop.', max_length=63)),
                ('public_key', models.CharField(max_length=44)),
                ('address', models.CharField(editable=False, max_length=15)),
                ('key_number', models.PositiveIntegerField(editable=False, help_text="The gateway's key in its file.")),
                ('issued_at', models.DateTimeField(editable=False)),
                ('seen_at', models.DateTimeField(editable=False, null=True)),
                ('origin', models.CharField(blank=True, default='', editable=False, max_length=64)),
                ('rx_bytes', models.BigIntegerField(default=0, editable=False, help_text='From the device.')),
                ('tx_bytes', models.BigIntegerField(default=0, editable=False, help_text='To the device.')),
                ('counters', models.JSONField(default=dict, editable=False)),
                ('access', models.ForeignKey(on_delete=django.db.models.deletion.CASCADE, related_name='devices', to='wan.remoteaccess')),
                ('owner', models.ForeignKey(on_delete=django.db.models.deletion.CASCADE, related_name='+', to=settings.AUTH_USER_MODEL)),
            ],
            options={
                'verbose_name': 'VPN device',
                'ordering': ('pk',),
                'constraints': [models.UniqueConstraint(fields=('access', 'owner', 'name'), name='remote_device_name_once'), models.UniqueConstraint(fields=('access', 'public_key'), name='remote_device_public_key_once'), models.UniqueConstraint(fields=('access', 'address'), name='remote_device_address_once')],
            },
        ),
    ]
