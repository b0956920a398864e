"""The names that the manual's samples use without defining them."""

import json as json
from datetime import UTC as UTC
from datetime import datetime as datetime
from typing import Any

from tidings.django import live as live

KEY: bytes
TOKEN: str

def publish(channel: str, data: str) -> None: ...

# Django has no type hints.
HttpResponse: Any
HttpResponseForbidden: Any
JsonResponse: Any
Q: Any
csrf_exempt: Any
login_required: Any
render: Any
request: Any

# The application and its models.
app: Any
Issue: Any
Message: Any
Room: Any
