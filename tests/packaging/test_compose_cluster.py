"""The cluster's compose file, with a process on loopback in place of each container.

Only addresses and paths are replaced, in each service's command, variables and mounted files.
"""

import os
import re
import socket
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import httpx
import pytest
import tools
import yaml
from ports import free_port, is_open
from postgres import Postgres
from test_deploy import COMPOSE, DEPLOY, run
from test_nginx import MAIN_CONFIG
from test_standalone import responds
from waiting import PATIENCE_S, wait_for

NODES = ["node1", "node2", "node3"]
ADDRESS = r"(0\.0\.0\.0:|127\.0\.0\.1:|\[::\]:|listen |-s3\.port=|\b(?:nats\d|node\d|s3):)(\d{4})\b"


class Cluster:
    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.folder = folder
        self.stack = stack
        self.http = stack.enter_context(httpx.Client(timeout=PATIENCE_S))
        self.ports: dict[tuple[str, str], int] = defaultdict(free_port)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        compose = [tools.need("docker-compose"), "--file", COMPOSE / "compose.yaml"]
        self.services = yaml.safe_load(run(*compose, "config", env={}))["services"]

    def localize(self, name: str, text: str) -> str:
        """Rewrites `text` as the service `name` sees it."""

        def address(match: re.Match[str]) -> str:
            start, number = match.groups()
            host = start.removesuffix(":")
            port = self.ports[host if host in self.services else name, number]
            host = {"listen ": "listen 127.0.0.1:", "-s3.port=": start}.get(start, "127.0.0.1:")
            return f"{host}{port}"

        paths = {"/data": self.folder / name}
        for volume in self.services[name].get("volumes", []):
            is_file = volume["type"] == "bind"
            paths[volume["target"]] = self.folder / (
                f"{name}/{Path(volume['target']).name}" if is_file else volume["source"]
            )
        targets = "|".join(map(re.escape, paths))
        text = re.sub(rf"(?<![\w/])({targets})\b", lambda match: str(paths[match[1]]), text)
        return re.sub(ADDRESS, address, text).replace("=0.0.0.0", "=127.0.0.1")

    def mount(self, name: str) -> None:
        (self.folder / name).mkdir(exist_ok=True)
        for volume in self.services[name]["volumes"]:
            target = Path(self.localize(name, volume["target"]))
            if volume["type"] == "bind":
                target.write_text(self.localize(name, Path(volume["source"]).read_text()))
            else:
                target.mkdir(exist_ok=True)

    def environment(self, name: str, **image_variables: str) -> dict[str, str]:
        variables = image_variables | self.services[name].get("environment", {})
        return {key: self.localize(name, value) for key, value in variables.items()}

    def start(self, name: str, program: Any, flags: list[Any], variables: dict[str, str]) -> None:
        self.mount(name)
        command = [self.localize(name, word) for word in self.services[name].get("command") or []]
        process = subprocess.Popen(
            [program, *command, *flags], cwd=self.folder / name, env=variables
        )
        self.processes[name] = self.stack.enter_context(process)
        self.stack.callback(process.kill)

    def wait_until_healthy(self, name: str) -> None:
        url = self.localize(name, self.services[name]["healthcheck"]["test"][-1])
        wait_for(lambda: responds(self.http, url))

    def start_store(self) -> None:
        """In its own container, it would use its default ports and sockets."""
        weed = tools.need("seaweedfs")
        assert f" {self.services['s3']['image'].split(':')[1]} " in run(weed, "version")
        flags = [f"-{part}.port={free_port()}" for part in ["filer", "master", "volume"]]
        for part in ["filer", "master", "s3", "volume"]:
            port = free_port()
            flags.append(f"-{part}.port.grpc={port}")
            # No flag moves this socket.
            leftover = Path(f"/tmp/seaweedfs-{part}-grpc-{port}.sock")
            self.stack.callback(leftover.unlink, missing_ok=True)
        flags += [f"-{part}.localSocket={part}.sock" for part in ["filer", "s3"]]
        self.start("s3", weed, flags, self.environment("s3"))

    def start_postgres(self) -> str:
        service = self.services["postgres"]
        postgres = Postgres()
        postgres.start(*service["command"][2::2])
        self.stack.callback(postgres.stop)
        password = service["environment"]["POSTGRES_PASSWORD"]
        postgres.ask(f"create role postgres superuser login password '{password}'")
        postgres.ask(Path(service["volumes"][0]["source"]).read_text())
        self.postgres = postgres
        return f"127.0.0.1:{postgres.port}"

    def start_node(self, name: str, postgres_address: str) -> dict[str, str]:
        [pairs] = re.findall(r"\nENV (.*)", (DEPLOY / "Containerfile").read_text())
        image_variables = dict(pair.split("=") for pair in pairs.split())
        variables = self.environment(name, TIDINGS_SERVE_ADMIN="127.0.0.1:9309", **image_variables)
        url = variables["TIDINGS_DATABASE_URL"]
        variables["TIDINGS_DATABASE_URL"] = url.replace("postgres:5432", postgres_address)
        self.start(name, os.environ["TIDINGS_BIN"], ["serve"], variables)
        return variables

    def start_balancer(self) -> int:
        nginx = tools.need("nginx")
        folder = self.folder / "balancer"
        folder.mkdir()
        (folder / "nginx.conf").write_text(MAIN_CONFIG.replace("tidings.conf", "default.conf"))
        flags = ["-p", folder, "-c", "nginx.conf", "-e", "stderr"]
        self.start("balancer", nginx, flags, tools.environment("nginx"))
        port = self.ports["balancer", str(self.services["balancer"]["ports"][0]["target"])]
        wait_for(lambda: is_open(port))
        return port


@pytest.fixture
def compose(tmp_path: Path) -> Iterator[Cluster]:
    """The cluster, with `http` set to its published port and the file's example token."""
    with ExitStack() as stack:
        cluster = Cluster(tmp_path, stack)
        cluster.start_store()
        for name in ["nats1", "nats2", "nats3"]:
            cluster.start(name, tools.need("nats"), [], {})
        postgres_address = cluster.start_postgres()
        cluster.mount("init")
        run(*cluster.services["init"]["entrypoint"], cwd=cluster.localize("init", "/data"))
        for name in cluster.services["node1"]["depends_on"].keys() - {"init", "postgres"}:
            cluster.wait_until_healthy(name)
        nodes = [cluster.start_node(name, postgres_address) for name in NODES]
        health = [os.environ["TIDINGS_BIN"], "health"]
        for node in nodes:
            wait_for(lambda node=node: subprocess.run(health, env=node).returncode == 0)
        cluster.http.base_url = f"http://127.0.0.1:{cluster.start_balancer()}"
        add_token = [os.environ["TIDINGS_BIN"], "token", "add", "--read=/**", "--publish=/**"]
        token = run(*add_token, env=nodes[0]).splitlines()[0]
        cluster.http.headers["Authorization"] = f"Bearer {token}"
        for node in nodes:
            url = f"http://{node['TIDINGS_SERVE_HTTP']}/v1/documents/ready.md"
            wait_for(lambda url=url: cluster.http.put(url, content="# Ready").is_success)
        yield cluster


def test_the_compose_file_runs_a_cluster(compose: Cluster) -> None:
    http = compose.http

    def publish(number: int) -> None:
        http.put("/v1/documents/plan.md", content=f"# Plan {number}").raise_for_status()

    # The nodes compete for each version through the store's conditional writes.
    with http.stream("GET", "/v1/watch?scope=/plan.md") as watch, ThreadPoolExecutor(6) as pool:
        list(pool.map(publish, range(30)))
        versions = []
        for line in watch.iter_lines():
            versions += map(int, re.findall(r'"version":(\d+)', line))
            if 30 in versions:
                break
    assert versions == list(range(1, 31))

    compose.postgres.ask("insert into tasks (title) values ('Water the plants')")
    wait_for(lambda: "Water the plants" in http.get("/v1/queries/open_tasks").text)

    with socket.create_connection(("127.0.0.1", http.base_url.port), PATIENCE_S) as client:
        head = "GET http://app.example/v1/documents/plan.md HTTP/1.0\r\n"
        client.sendall(f"{head}Authorization: {http.headers['Authorization']}\r\n\r\n".encode())
        assert client.makefile().readline() == "HTTP/1.1 200 OK\n"

    for name in NODES:
        assert http.get("/v1/documents/plan.md").text.startswith("# Plan")
        compose.processes[name].kill()
        compose.processes[name].wait()
    assert http.get("/v1/watch", headers={"Accept": "text/event-stream"}).text.startswith("retry")
