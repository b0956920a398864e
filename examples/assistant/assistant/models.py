"""Each user has one conversation, which is a list of turns."""

from django.conf import settings
from django.db import models


class Turn(models.Model):
    """A question and its answer. The answer is saved once, when it ends."""

    user = models.ForeignKey(settings.AUTH_USER_MODEL, models.CASCADE)
    key = models.SlugField()
    question = models.TextField(max_length=10_000)
    answer = models.TextField(default="")
    # "streaming", and then "done", "stopped" or "failed".
    state = models.CharField(max_length=10, default="streaming")

    class Meta:
        ordering = ["id"]
        constraints = [models.UniqueConstraint(fields=["user", "key"], name="one_turn_per_key")]

    @property
    def stream_name(self) -> str:
        # The page chooses the key, so only the user's ID keeps two users' streams apart.
        return f"answer-{self.user_id}-{self.key}"

    @property
    def answer_id(self) -> str:
        """`useChat` replaces the message with this ID, so a replay adds no second one."""
        return f"{self.key}-answer"
