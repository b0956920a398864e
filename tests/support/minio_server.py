"""A MinIO server with one bucket."""

import subprocess
from contextlib import ExitStack
from pathlib import Path

import httpx
import tools
from live import TLS
from ports import free_port
from waiting import wait_for


def start_bucket(stack: ExitStack, folder: Path) -> dict[str, str]:
    """Starts MinIO, and returns the variables with which a node keeps its documents there."""
    (folder / "minio/documents").mkdir(parents=True)
    address = f"127.0.0.1:{free_port()}"
    offline = dict.fromkeys(["MINIO_BROWSER", "MINIO_CALLHOME_ENABLE", "MINIO_UPDATE"], "off")
    command = [tools.need("minio"), "server", "minio", "--quiet", "--address", address]
    minio = subprocess.Popen(command, cwd=folder, env=offline | {"HOME": str(folder)})
    stack.enter_context(minio)
    stack.callback(minio.kill)

    def is_ready() -> bool:
        try:
            return httpx.get(f"http://{address}/minio/health/cluster", verify=TLS).is_success
        except httpx.TransportError:
            return False

    wait_for(is_ready)
    return {
        "TIDINGS_DOCUMENTS_STORE": "s3://documents",
        "AWS_ENDPOINT_URL": f"http://{address}",
        "AWS_ACCESS_KEY_ID": "minioadmin",
        "AWS_SECRET_ACCESS_KEY": "minioadmin",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
