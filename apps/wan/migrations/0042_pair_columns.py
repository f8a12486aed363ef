from django.db import migrations


class Migration(migrations.Migration):
    dependencies = [("wan", "0041_gateway_settings")]

    operations = [
        migrations.RemoveField(model_name='keptfirewall',name='closes_ports'),
        migrations.RemoveField(model_name='keptfirewall',name='inbound'),
        migrations.RemoveField(model_name='sitepair',name='class_matches'),
        migrations.RemoveField(model_name='sitepair',name='internet_access'),
        migrations.RemoveField(model_name='sitepair',name='internet_allows_ssh'),
        migrations.RemoveField(model_name='sitepair',name='internet_balances'),
        migrations.RemoveField(model_name='sitepair',name='internet_classes'),
        migrations.RemoveField(model_name='sitepair',name='internet_fallback'),
        migrations.RemoveField(model_name='sitepair',name='internet_inbound'),
        migrations.RemoveField(model_name='sitepair',name='internet_targets'),
        migrations.RemoveField(model_name='sitepair',name='measures_rates'),
        migrations.RemoveField(model_name='sitepair',name='traffic_classes'),
        migrations.RemoveField(model_name='wanlink',name='provider_report'),
    ]
