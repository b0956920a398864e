"""A NATS server with JetStream."""

import subprocess
from contextlib import contextmanager

import tools
from ports import free_port
from waiting import wait_for, wait_or_kill


@contextmanager
def running(folder, config=""):
    """Yields the URL of a server that keeps its data in `folder`."""
    port = free_port()
    command = [tools.need("nats"), "--addr=127.0.0.1", f"--port={port}", "--jetstream"]
    if config:
        (folder / "nats.conf").write_text(config)
        command.append(f"--config={folder}/nats.conf")
    log = folder / "log"
    with log.open("w") as output:
        process = subprocess.Popen([*command, f"--store_dir={folder}"], stderr=output)
    try:
        wait_for(lambda: "Server is ready" in log.read_text())
        yield f"nats://127.0.0.1:{port}"
    finally:
        process.kill()
        wait_or_kill(process)
