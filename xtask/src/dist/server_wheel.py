"""Adds the server to the client's wheel: server_wheel.py LEVEL CLIENT_WHEEL BINARY OUT PLATFORM.

The result is the distribution `tidings-server`. Under the client's name, `tidings-*.whl` would
match both wheels, and pip would refuse to install them.
"""

import base64
import hashlib
import stat
import sys
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo


def main(level: str, client_wheel: str, binary: str, out: str, platform: str) -> None:
    version = Path(client_wheel).name.split("-")[1]
    name = f"tidings_server-{version}"
    info = f"{name}.dist-info"
    tag = f"py3-none-{platform}"
    script = f"{name}.data/scripts/tidings"

    files = {script: Path(binary).read_bytes()}
    with ZipFile(client_wheel) as client:
        for path in client.namelist():
            files[path.replace(f"tidings-{version}.dist-info", info)] = client.read(path)
    metadata = files[f"{info}/METADATA"]
    files[f"{info}/METADATA"] = metadata.replace(b"Name: tidings\n", b"Name: tidings-server\n", 1)
    files[f"{info}/WHEEL"] = (
        f"Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\nTag: {tag}\n".encode()
    )
    del files[f"{info}/RECORD"]
    record = "".join(record_line(path, content) for path, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    with ZipFile(Path(out, f"{name}-{tag}.whl"), "w") as wheel:
        for path, content in files.items():
            entry = ZipInfo(path)
            # The upper 16 bits hold the Unix mode, from which pip takes the execute permission.
            entry.external_attr = (stat.S_IFREG | (0o755 if path == script else 0o644)) << 16
            wheel.writestr(entry, content, ZIP_DEFLATED, int(level))


def record_line(path: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    return f"{path},sha256={digest},{len(content)}\n"


if __name__ == "__main__":
    main(*sys.argv[1:])
