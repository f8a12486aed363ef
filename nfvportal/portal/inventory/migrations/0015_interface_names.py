from django.db import migrations, models



class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0014_interface_router_and_reports'),
    ]

    operations = [
        migrations.AlterField(
            model_name='interface',
            name='name',
            field=models.CharField(help_text='Name on the device, at most 15 characters.', max_length=15),
        ),
    ]
