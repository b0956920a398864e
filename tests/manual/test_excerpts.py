"""Checks that code samples are quoted from programs which other tests run.

`<!-- test: excerpt PATH... -->` precedes such a block. Its lines must be lines of those files, in
the same order. Indentation, blank lines and comment lines do not count, an `import` can list fewer
names, and `…` matches anything within a line.
"""

import re

import pytest
from test_manual import PAGES, ROOT, STEP

# On these pages, every sample needs the marker.
FIRST_PAGES = {
    "README.md",
    "docs/guide/add-tidings.md",
    "docs/guide/django-and-sqlalchemy.md",
    "docs/guide/django.md",
    "docs/guide/fastapi.md",
    "docs/guide/flask.md",
    "docs/guide/front-ends.md",
    "docs/guide/laravel.md",
    "docs/guide/live-pages.md",
    "docs/guide/nextjs.md",
    "docs/guide/node.md",
    "docs/guide/orm-queries.md",
    "docs/guide/php.md",
    "docs/guide/rails.md",
    "docs/guide/streaming-answers.md",
    "docs/guide/tanstack-query.md",
}
# `test_django_admin.py` and the tests of Laravel and Rails in `recorders` run these blocks.
EXTRACTED = {
    "docs/guide/django.md": {"django"},
    "docs/guide/laravel.md": {"blade"},
    "docs/guide/rails.md": {"erb", "ruby"},
}
NOT_SAMPLES = {"sh", "sql", "text", "toml"}
NAMES = [str(page.relative_to(ROOT)) for page in PAGES]


def pattern_of(line: str) -> str:
    names = re.fullmatch(r"import \{ (.+) \} (from .+)", line)
    if names:
        listed = "".join(rf"(.+, )?{re.escape(name)},? " for name in names[1].split(", "))
        return rf"import \{{ {listed}(.+ )?\}} {re.escape(names[2])}"
    return re.escape(line).replace("…", ".*")


def first_missing_line(sample: str, source: str) -> str | None:
    remaining = (line.strip() for line in source.splitlines())
    for line in map(str.strip, sample.splitlines()):
        if line in ("", "…") or line.startswith(("// ", "# ")):
            continue
        if not any(re.fullmatch(pattern_of(line), candidate) for candidate in remaining):
            return line
    return None


@pytest.mark.parametrize("name", sorted(FIRST_PAGES.union(NAMES)))
def test_samples_are_excerpts(name: str) -> None:
    for marker, language, block in STEP.findall((ROOT / name).read_text()):
        if marker.startswith("excerpt "):
            paths = marker.split()[1:]
            source = "\n".join((ROOT / path).read_text() for path in paths)
            missing = first_missing_line(block, source)
            assert missing is None, f"not in {paths}, or out of order: {missing}"
        elif block and name in FIRST_PAGES:
            exempt = NOT_SAMPLES | EXTRACTED.get(name, set())
            assert language in exempt, f"this sample needs an `excerpt` marker:\n{block}"


@pytest.mark.parametrize(
    ("sample", "missing"),
    [
        ('import { a, c } from "x";\n\n// A comment.\nfirst(…);\nthird();', None),
        ('import { d } from "x";', 'import { d } from "x";'),
        ('import { a } from "y";', 'import { a } from "y";'),
        ("third();\nsecond();", "second();"),
        ("first(1", "first(1"),
    ],
)
def test_a_changed_or_reordered_line_is_found(sample: str, missing: str | None) -> None:
    source = 'import { a, b, c } from "x";\n  first(1, 2);\n  second();\n  third();\n'
    assert first_missing_line(sample, source) == missing
