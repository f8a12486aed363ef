"""Files in PostgreSQL."""

from django.db import models
from django.db.models.functions import Now


class StoredFile(models.Model):
    """A complete file: it is committed together with its chunks."""

    name = models.CharField(max_length=255, unique=True)
    size_bytes = models.BigIntegerField()
    created_at = models.DateTimeField(db_default=Now())

    def __str__(self) -> str:
        return self.name


class FileChunk(models.Model):
    """A part of a file, which begins at ``offset_bytes``."""

    file = models.ForeignKey(StoredFile, on_delete=models.CASCADE, db_index=False, related_name="chunks")
    offset_bytes = models.BigIntegerField()
    data = models.BinaryField()

    class Meta:
        constraints = [models.UniqueConstraint(fields=["file", "offset_bytes"], name="chunk_once")]

    def __str__(self) -> str:
        return f"file {self.file_id} at {self.offset_bytes}"
