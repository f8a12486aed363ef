import django.db.models.deletion
import django.db.models.functions.datetime
from django.db import migrations, models


class Migration(migrations.Migration):

    initial = True

    dependencies = []

    operations = [
        migrations.CreateModel(
            name='StoredFile',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('name', models.CharField(max_length=255, unique=True)),
                ('size_bytes', models.BigIntegerField()),
                ('created_at', models.DateTimeField(db_default=django.db.models.functions.datetime.Now())),
            ],
        ),
        migrations.CreateModel(
            name='FileChunk',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('offset_bytes', models.BigIntegerField()),
                ('data', models.BinaryField()),
                ('file', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='chunks', to='storage.storedfile')),
            ],
            options={
                'constraints': [models.UniqueConstraint(fields=('file', 'offset_bytes'), name='chunk_once')],
            },
        ),
        # Large files are mostly compressed or encrypted already; compressing them again only costs CPU time.
        migrations.RunSQL('ALTER TABLE storage_filechunk ALTER COLUMN data SET STORAGE EXTERNAL', migrations.RunSQL.noop),
    ]
