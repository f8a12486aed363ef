import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('wan', '0019_prefix_index_router_id'),
    ]

    operations = [
        migrations.AddField(
            model_name='sitepair',
            name='has_disjoint_paths',
            field=models.BooleanField(db_default=False, default=False, help_text='Route the subflows of an MPTCP connection over different links, even if they share an address.', verbose_name='disjoint paths'),
        ),
        migrations.AddField(
            model_name='wanlink',
            name='drain',
            field=models.JSONField(blank=True, editable=False, null=True),
        ),
        migrations.CreateModel(
            name='SubflowLink',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('local', models.CharField(max_length=45)),
                ('local_port', models.PositiveIntegerField()),
                ('remote', models.CharField(max_length=45)),
                ('remote_port', models.PositiveIntegerField()),
                ('is_separated', models.BooleanField(default=False)),
                ('at', models.DateTimeField()),
                ('pair', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='+', to='wan.sitepair')),
                ('wan_link', models.ForeignKey(on_delete=django.db.models.deletion.CASCADE, related_name='+', to='wan.wanlink')),
            ],
            options={
                'indexes': [models.Index(fields=['pair', '-at'], name='subflow_link_newest')],
                'constraints': [models.UniqueConstraint(fields=('pair', 'local', 'local_port', 'remote', 'remote_port'), name='subflow_link_once')],
            },
        ),
    ]
