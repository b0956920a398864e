"""Writes a directory to a gzipped tarball: tarball.py LEVEL DIRECTORY TARBALL.

Unlike the `tar` command, this takes the same options and adds the same entries on Linux and macOS.
"""

import sys
import tarfile
from pathlib import Path


def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """Keeps root from unpacking files that are owned by the builder's user id."""
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    return entry


def main(level: str, directory: str, tarball: str) -> None:
    with tarfile.open(tarball, "w:gz", compresslevel=int(level)) as archive:
        archive.add(directory, Path(directory).name, filter=without_owner)


if __name__ == "__main__":
    main(*sys.argv[1:])
