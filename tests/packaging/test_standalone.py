"""One server from the chart and from the compose file, with a process in place of its container."""

import os
import re
import secrets
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import httpx
import pytest
import tools
import yaml
from live import App, only
from ports import free_port
from recorder import Recorder, add_token
from test_deploy import COMPOSE, DEPLOY, EVERY_OPTION, SECRETS, helm, mount, run
from waiting import PATIENCE_S, wait_for

SIGN = """openssl req -x509 -nodes -subj /CN=api -addext subjectAltName=IP:127.0.0.1
    -newkey rsa:2048 -out api.crt -keyout api.key"""
STANDALONE = {
    "standalone": {"enabled": True},
    "secretEnv": {"TIDINGS_DATABASE_URL": {"name": "app-database", "key": "url"}},
}
CORE = "/api/v1/namespaces/default"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


@contextmanager
def running(tool: str, flags: str, folder: Path) -> Iterator[None]:
    with subprocess.Popen([tools.need(tool), *flags.split()], cwd=folder, env={}) as process:
        try:
            yield
        finally:
            process.kill()


def responds(client: httpx.Client, url: str) -> bool:
    with suppress(httpx.TransportError):
        return client.get(url).is_success
    return False


@pytest.fixture
def kubernetes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[httpx.Client]:
    """An API server without nodes or controllers, which Helm then uses."""
    port = free_port()
    url = f"https://127.0.0.1:{port}"
    etcd = f"http://127.0.0.1:{free_port()}"
    peer = f"http://127.0.0.1:{free_port()}"
    token = secrets.token_hex()
    run(*SIGN.split(), cwd=tmp_path)
    (tmp_path / "users.csv").write_text(f"{token},test,test,system:masters")
    monkeypatch.setenv("KUBECONFIG", os.devnull)
    monkeypatch.setenv("KUBECACHEDIR", str(tmp_path / "cache"))
    monkeypatch.setenv("HELM_KUBEAPISERVER", url)
    monkeypatch.setenv("HELM_KUBECAFILE", str(tmp_path / "api.crt"))
    monkeypatch.setenv("HELM_KUBETOKEN", token)
    monkeypatch.setenv("HELM_NAMESPACE", "default")
    etcd_flags = f"""--unsafe-no-fsync --listen-client-urls={etcd} --advertise-client-urls={etcd}
        --listen-peer-urls={peer} --initial-advertise-peer-urls={peer}
        --initial-cluster=default={peer}"""
    api_flags = f"""--etcd-servers={etcd} --bind-address=127.0.0.1 --secure-port={port}
        --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --watch-cache=false
        --tls-cert-file=api.crt --tls-private-key-file=api.key --token-auth-file=users.csv
        --service-account-issuer={url} --service-account-key-file=api.key
        --service-account-signing-key-file=api.key --service-cluster-ip-range=10.0.0.0/24"""
    tls = ssl.create_default_context(cafile=tmp_path / "api.crt")
    headers = {"Authorization": f"Bearer {token}"}
    with ExitStack() as stack:
        client = httpx.Client(base_url=url, headers=headers, verify=tls, timeout=PATIENCE_S)
        stack.enter_context(client)
        stack.enter_context(running("etcd", etcd_flags, tmp_path))
        wait_for(lambda: responds(client, f"{etcd}/health"))
        stack.enter_context(running("kube-apiserver", api_flags, tmp_path))
        for path in ["/readyz", CORE]:
            wait_for(lambda path=path: responds(client, path))
        yield client


def serve_a_live_page(app: App, variables: dict[str, str]) -> None:
    """Runs `tidings serve` with only these variables, and its listeners moved to loopback."""
    app.sql("create table notes (id int primary key)")
    app.env = variables
    app.start()
    assert app.http.post("/v1/recordings").status_code == 401
    headers = add_token(app, "--record")
    wait_for(lambda: app.http.post("/tidings/v1/recordings", headers=headers).is_success)
    page = Recorder(app, headers).view("select id from notes")
    app.sql("insert into notes values (1)")
    assert page.last_reason() == "changed"


@only("postgres")
def test_the_chart_installs_one_server_or_a_cluster(
    app: App, kubernetes: httpx.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    # This API server lacks the resources of the Prometheus Operator.
    helm("install", "cluster", values=EVERY_OPTION | {"prometheus": {"enabled": False}})
    assert kubernetes.get(f"{DEPLOYMENTS}/cluster-tidings").json()["spec"]["replicas"] == 3

    helm("install", "tidings", values=STANDALONE)
    deployment = kubernetes.get(f"{DEPLOYMENTS}/tidings").json()["spec"]
    assert (deployment["replicas"], deployment["strategy"]["type"]) == (1, "Recreate")
    pod = deployment["template"]["spec"]
    claim = pod["volumes"][0]["persistentVolumeClaim"]["claimName"]
    assert responds(kubernetes, f"{CORE}/persistentvolumeclaims/{claim}")
    [container] = pod["containers"]
    assert container["args"] == ["serve"]

    monkeypatch.setitem(SECRETS, "app-database", {"url": app.database})
    variables = mount(pod, kubernetes.get(f"{CORE}/configmaps/tidings").json(), app.folder)
    metrics = f"127.0.0.1:{free_port()}"
    serve_a_live_page(app, variables | {"TIDINGS_SERVE_METRICS": metrics})
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    for kind in ["startup", "liveness", "readiness"]:
        probe = container[f"{kind}Probe"]["httpGet"]
        assert variables["TIDINGS_SERVE_METRICS"] == f"[::]:{ports[probe['port']]}"
        wait_for(lambda probe=probe: responds(app.http, f"http://{metrics}{probe['path']}"))


@only("postgres")
def test_the_compose_file_runs_one_server(app: App) -> None:
    command = [tools.need("docker-compose"), "--file", COMPOSE / "standalone.yaml", "config"]
    rendered = run(*command, env=os.environ | {"TIDINGS_DATABASE_URL": app.database})
    [service] = yaml.safe_load(rendered)["services"].values()
    [image_variables] = re.findall(r"\nENV (.*)", (DEPLOY / "Containerfile").read_text())
    variables = dict(pair.split("=") for pair in image_variables.split()) | service["environment"]
    volumes = {volume["target"]: volume["source"] for volume in service["volumes"]}
    for name in ["TIDINGS_CONFIG", "TIDINGS_SERVE_DATA"]:
        variables[name] = str(app.folder / volumes[variables[name]])
    serve_a_live_page(app, variables)
    wait_for(lambda: app.run("health", "--admin", app.admin.removeprefix("http://"))[0] == 0)
