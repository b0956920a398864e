"""Repetitions that only `cargo xtask test --matrix` runs."""

import os


def further[Variant](*variants: Variant) -> list[Variant]:
    """Further frameworks or versions for a test that already has one of their kind."""
    return list(variants) if os.environ.get("TIDINGS_MATRIX") else []
