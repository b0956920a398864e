"""The lists that all recorders share. `clients/recorder-rules.json` explains each."""

import json
import re
from importlib.resources import files

_SOURCES = json.loads(files("tidings.recording").joinpath("rules.json").read_bytes())

RULES: dict[str, re.Pattern[str]] = {
    name: re.compile(source, re.IGNORECASE) for name, source in _SOURCES.items()
}
