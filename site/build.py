"""Builds the manual with mdBook, and checks its links and anchors.

The pages link to files all over the repository, but mdBook reads one directory. So the pages of
docs/SUMMARY.md, and the files that they link to, are first copied there under the same paths.
The site also gets llms.txt and the Markdown of each page, which is what that file links to.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from html import unescape
from pathlib import Path
from urllib.parse import unquote, urlsplit

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
SUMMARY = ROOT / "docs/SUMMARY.md"
LLMS = ROOT / "llms.txt"
IMAGES = {".gif", ".png", ".svg"}
# Matches code too, so that text in it which resembles a link is skipped.
LINK = re.compile(r"(?s:^```.*?^```)|`[^`\n]*`|\]\((?P<path>[^)#:\s]+)(?=[)#])", re.MULTILINE)


def main():
    parser = argparse.ArgumentParser(description="Builds the manual as a site.")
    parser.add_argument("--out", type=Path, default=ROOT / "target/site", help="is replaced")
    parser.add_argument("--mdbook", default="mdbook")
    options = parser.parse_args()
    if not shutil.which(options.mdbook):
        sys.exit("mdbook is not on PATH: install it with `cargo install mdbook`, or pass --mdbook")
    out = options.out.resolve()
    if any(out.glob("*")) and not (out / "toc.html").exists():
        sys.exit(f"{out} is not an earlier build, and would be emptied: pass another --out")

    with tempfile.TemporaryDirectory() as book:
        for name in ["book.toml", "site.css"]:
            shutil.copy(HERE / name, book)
        assemble(Path(book, "src"))
        subprocess.run([options.mdbook, "build", book, "--dest-dir", out], check=True)
    for file in [LLMS, SUMMARY, *pages()]:
        write(out / file.relative_to(ROOT), file.read_bytes())
    if broken := broken_links(out):
        sys.exit("\n".join(["broken links:", *broken]))


def pages():
    """Returns the files that the contents list."""
    paths = [link["path"] for link in LINK.finditer(SUMMARY.read_text()) if link["path"]]
    return [(SUMMARY.parent / path).resolve() for path in paths]


def assemble(source):
    listed = [*pages(), SUMMARY]
    for page in listed:
        text = copy_linked_files(page, listed, source)
        write(source / page.relative_to(ROOT), text.encode())
    contents = SUMMARY.read_text().replace("](", "](docs/").replace("](docs/../", "](")
    # As an unlisted last page, the contents can be the target of a link.
    write(source / "SUMMARY.md", f"{contents}\n[All pages](docs/SUMMARY.md)\n".encode())


def copy_linked_files(page, listed, source):
    """Returns the page's text. Linked source files get `.txt`, so that browsers display them."""

    def copy(link):
        target = (page.parent / (link["path"] or "")).resolve()
        if target in [*listed, LLMS] or not target.is_file():
            return link[0]
        suffix = "" if target.suffix in IMAGES else ".txt"
        # mdBook would rewrite `.md` even in the middle of a name.
        name = target.name.replace(".md", "") + suffix
        write((source / target.relative_to(ROOT)).with_name(name), target.read_bytes())
        return link[0].removesuffix(target.name) + name

    return LINK.sub(copy, page.read_text())


def write(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def broken_links(site):
    """Returns each link in a page's content whose file or anchor is not in `site`."""
    documents = {path: path.read_text() for path in site.rglob("*.html")}
    broken = []
    for path, document in sorted(documents.items()):
        content = document.partition("<main>")[2].partition("</main>")[0]
        for link in re.findall(r'<(?:a|img) [^>]*?(?:href|src)="([^"]*)"', content):
            url = urlsplit(unescape(link))
            if url.scheme:
                continue
            target = Path(os.path.normpath(path.parent / unquote(url.path))) if url.path else path
            has_anchor = f' id="{unquote(url.fragment)}"' in documents.get(target, "")
            if not target.is_file() or (url.fragment and not has_anchor):
                broken.append(f"{path.relative_to(site)}: {link}")
    return broken


if __name__ == "__main__":
    main()
