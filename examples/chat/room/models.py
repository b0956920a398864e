"""Chat messages."""

from zlib import crc32

from django.db import models


class Message(models.Model):
    author = models.CharField(max_length=40)
    text = models.CharField(max_length=1000)
    progress = models.PositiveSmallIntegerField(null=True, help_text="Job progress in percent.")

    @property
    def hue(self):
        """The author's colour, as an angle."""
        return crc32(self.author.encode()) % 360
