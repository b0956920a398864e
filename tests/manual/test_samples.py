"""Type-checks the manual's JavaScript, TypeScript and Python samples against the real clients.

Each sample becomes a module that also has the imports of its page's earlier samples. The names that
samples take from the reader's application are declared in `samples/`. Of an HTML sample, the inline
script is checked. Excerpts of tested code are left to `test_manual.py`.
"""

import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
JS_CLIENT = ROOT / "clients/js"
SUFFIXES = {"html": "jsx", "js": "jsx", "jsx": "jsx", "ts": "ts", "tsx": "tsx", "python": "py"}
BLOCK = re.compile(
    r"^(?P<excerpt><!-- test: excerpt [^\n]*\n)?```(?P<language>\w*)\n(?P<code>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)
SCRIPT = re.compile(r"<script(?![^>]* src=)[^>]*>(?P<code>.+?)</script>", re.DOTALL)
JS_IMPORT = re.compile(r'^ *import (\w+|\{[^}]*\}) from ("[^"]+");', re.MULTILINE)
PYTHON_IMPORT = re.compile(r"^(from \S+ )?import (\([^)]*\)|[^#\n]*)", re.MULTILINE)
DEFINITION = re.compile(r"\b(?:const|def|function|let) (\w+)")
PYTHON_DECLARATIONS = re.findall(
    r"(?m)^(?:def |.* as )?(\w+)(?:[:(]|$)", (HERE / "samples/application.pyi").read_text()
)
# tsc prints `FILE(3,7): error …` with indented details, and mypy `FILE:3: error: …`.
ERROR = re.compile(r"^sample_(\d+)\.\w+[(:](\d+)\S* (error.*(?:\n .*)*)\n", re.MULTILINE)
NOTE = re.compile(r"^\S+: note: .*\n", re.MULTILINE)
# JavaScript has no annotations, so it cannot type a parameter, a row's columns or an element.
NEEDS_ANNOTATION = re.compile(
    r"implicitly has|is possibly '(null|undefined)'|is of type 'unknown'"
    r"|'unknown' is not assignable|does not exist on type '\{\}'"
)

# Each sample has one mistake, in its last line, and the error must quote the misspelt name.
MISTAKES = [
    ("js", "keepPrevius", 'useQuery("tasks", {}, { keepPrevius: true });'),
    ("js", "setTokn", "store.setTokn(undefined);"),
    ("js", "createStor", 'import { createStor } from "@tidings/client/store";'),
    ("js", "client/stor", 'import { Store } from "@tidings/client/stor";'),
    ("js", "wach", "function run() {\n  connect().wach();}"),
    ("tsx", "rowz", 'return <p>{useQuery("tasks").rowz.length}</p>;'),
    ("html", "uri", "<script>\nconnect({ uri: url });</script>"),
    ("python", "usr", "def view(request):\n    return live([], usr=1)"),
    ("python", "mutat", 'Client("http://127.0.0.1:8080").mutat("vote")'),
    ("python", "Clent", "from tidings import Clent"),
]
IMPORTS_OF_MISTAKES = """\
```js
import { connect } from "@tidings/client";
```
```python
from tidings import Client
from tidings.django import live
```
"""


@dataclass
class Sample:
    page: str
    line: int
    suffix: str
    code: str
    imports: str
    """The imports that the sample takes from its page, as one line."""

    def module(self) -> str:
        """Returns the code below one added line, with an expression in place of a bare `return`."""
        code = re.sub(r"(?m)^return ", "_ = " if self.suffix == "py" else "void ", self.code)
        if self.suffix == "py":
            return f"{self.imports}\n{code}"
        pragma = "/** @jsxImportSource solid-js */" if "client/solid" in self.code else ""
        return f"{pragma} {self.imports} export {{}};\n{code}"


def samples_of(page: str, text: str) -> list[Sample]:
    samples = []
    js_imports: dict[str, str] = {}
    python_imports = {name: f"from application import {name};" for name in PYTHON_DECLARATIONS}
    for block in BLOCK.finditer(text):
        suffix = SUFFIXES.get(block["language"])
        is_html = block["language"] == "html"
        found = SCRIPT.search(text, *block.span("code")) if is_html else block
        if not suffix or not found:
            continue
        code = found["code"]
        earlier = python_imports if suffix == "py" else js_imports
        own = imports_of_python(code) if suffix == "py" else imports_of_js(code)
        borrowed = set(re.findall(r"\w+", code)) - {*own, *DEFINITION.findall(code)}
        imports = " ".join(statement for name, statement in earlier.items() if name in borrowed)
        earlier.update(own)
        if not block["excerpt"]:
            line = text.count("\n", 0, found.start("code")) + 1
            samples.append(Sample(page, line, suffix, code, imports))
    return samples


def imports_of_python(code: str) -> dict[str, str]:
    """Returns a statement for each import, by its local name."""
    imports = {}
    for source, clause in PYTHON_IMPORT.findall(code):
        for item in re.findall(r"\w[\w. ]*", clause):
            imports[item.split()[-1]] = f"{source}import {item};"
    return imports


def imports_of_js(code: str) -> dict[str, str]:
    """Returns a statement for each import, by its local name."""
    imports = {}
    for clause, module in JS_IMPORT.findall(code):
        for item in re.findall(r"\w[\w ]*", clause):
            binding = f"{{ {item} }}" if clause.startswith("{") else item
            imports[item.split()[-1]] = f"import {binding} from {module};"
    return imports


def check(samples: list[Sample], command: list[str | Path], directory: Path) -> list[str]:
    """Runs a compiler on the samples, and returns its errors as `PAGE:LINE: MESSAGE`."""
    for index, sample in enumerate(samples):
        (directory / f"sample_{index}.{sample.suffix}").write_text(sample.module())
    environment = os.environ | {"MYPYPATH": str(ROOT / "clients/python/src")}
    result = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    other_output = NOTE.sub("", ERROR.sub("", result.stdout)) + result.stderr
    assert not other_output, other_output
    errors = []
    for index, line, message in ERROR.findall(result.stdout):
        sample = samples[int(index)]
        if sample.suffix != "jsx" or not NEEDS_ANNOTATION.search(message):
            errors.append(f"{sample.page}:{sample.line + int(line) - 2}: {message}")
    return errors


def check_javascript(samples: list[Sample], directory: Path) -> list[str]:
    if not (JS_CLIENT / "dist").exists():
        pytest.skip("clients/js/dist is missing: run npm ci && npm run build in clients/js")
    # With the client's manifest, `@tidings/client` resolves through its real `exports`.
    shutil.copy(JS_CLIENT / "package.json", directory)
    for name in ["dist", "node_modules"]:
        (directory / name).symlink_to(JS_CLIENT / name)
    (directory / "tidings").symlink_to("dist")
    command = [JS_CLIENT / "node_modules/.bin/tsc", "--pretty", "false"]
    return check([sample for sample in samples if sample.suffix != "py"], command, directory)


def check_python(samples: list[Sample], directory: Path) -> list[str]:
    command = [sys.executable, "-m", "mypy", "."]
    return check([sample for sample in samples if sample.suffix == "py"], command, directory)


def page_of_mistakes() -> tuple[str, dict[str, str]]:
    """Returns the page's text, and the misspelt name at each `PAGE:LINE`."""
    text = IMPORTS_OF_MISTAKES
    names = {}
    for language, name, code in MISTAKES:
        text += f"```{language}\n{code}\n"
        names[f"mistakes.md:{len(text.splitlines())}"] = name
        text += "```\n"
    return text, names


PAGES = {str(path.relative_to(ROOT)): path.read_text() for path in ROOT.glob("docs/**/*.md")}
SAMPLES = [sample for page, text in PAGES.items() for sample in samples_of(page, text)]


@pytest.fixture(scope="module")
def errors(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """The errors of all pages and of the deliberate mistakes, from one run of each compiler."""
    directory = tmp_path_factory.mktemp("samples")
    shutil.copytree(HERE / "samples", directory, dirs_exist_ok=True)
    samples = SAMPLES + samples_of("mistakes.md", page_of_mistakes()[0])
    return check_javascript(samples, directory) + check_python(samples, directory)


@pytest.mark.parametrize("page", sorted({sample.page for sample in SAMPLES}))
def test_samples_have_no_type_errors(page: str, errors: list[str]) -> None:
    found = [error for error in errors if error.startswith(f"{page}:")]
    if found:
        advice = "A name of the reader's application needs a declaration in manual/samples/."
        pytest.fail("\n".join([*found, advice]), pytrace=False)


def test_misspelt_options_methods_and_imports_are_reported_at_their_lines(
    errors: list[str],
) -> None:
    for place, name in page_of_mistakes()[1].items():
        assert any(error.startswith(f"{place}:") and name in error for error in errors), name
