"""What a part is run with, and how it reports a figure to `bench/src/script.rs`."""

import json
import sys
from dataclasses import dataclass
from pathlib import Path
from time import monotonic

_STARTED_AT = monotonic()


@dataclass(frozen=True)
class Run:
    binary: Path
    baseline: Path | None
    is_quick: bool

    @property
    def rounds(self) -> range:
        """A figure is the median of these."""
        return range(1 if self.is_quick else 3)

    def scaled(self, count: int) -> int:
        return count // 10 if self.is_quick else count


def report(
    name: str, unit: str, value: float, floor: float | None = None, aim: float | None = None
) -> None:
    print(json.dumps({"name": name, "unit": unit, "value": value, "floor": floor, "aim": aim}))
    # A part that fails stores nothing, so its progress shows the figures that it has.
    elapsed_s = monotonic() - _STARTED_AT
    print(f"  [{elapsed_s:3.0f} s] {name}: {value:.2f} {unit}", file=sys.stderr)
