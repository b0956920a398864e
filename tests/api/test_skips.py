"""Skipped tests fail in CI and are recorded elsewhere."""

from pathlib import Path

import pytest
from waiting import PATIENCE_S

HERE = Path(__file__).parent
SKIPS = {
    "call": "def test(): pytest.skip('a: b')",
    "marker": "@pytest.mark.skip(reason='a: b')\ndef test(): pass",
    "module": "pytest.skip('a: b', allow_module_level=True)",
}


@pytest.mark.parametrize("kind", SKIPS)
@pytest.mark.parametrize("ci", ["true", ""])
def test_skip_is_never_silent(pytester, monkeypatch, kind, ci):
    skipped = pytester.makefile(".txt", "")
    monkeypatch.setenv("CI", ci)
    monkeypatch.setenv("TIDINGS_SKIPPED", str(skipped))
    monkeypatch.setenv("PYTHONPATH", str(HERE.parent / "support"))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makeconftest((HERE.parent / "conftest.py").read_text())
    pytester.makepyfile(test_a=f"import pytest\n{SKIPS[kind]}", test_b="def test(): pass")
    result = pytester.runpytest_subprocess(timeout=PATIENCE_S)
    assert (result.ret != 0) == bool(ci)
    assert ("CI=true forbids skipping a: b" in result.stdout.str()) == bool(ci)
    assert skipped.read_text() == ("" if ci else "a: b\n")
