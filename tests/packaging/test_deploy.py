"""The Helm chart, compose file, alert rules and release workflow, checked without containers."""

import json
import os
import re
import socket
import subprocess
import tomllib
from pathlib import Path

import httpx
import kubernetes_validate
import pytest
import tools
import yaml
from postgres import Postgres
from server_log import assert_quiet
from waiting import PATIENCE_S, wait_for, wait_or_kill
from webhook_receiver import Receiver

DEPLOY = Path(__file__).parents[2] / "deploy"
CHART = DEPLOY / "helm/tidings"
COMPOSE = DEPLOY / "compose"
ALERTS = CHART / "files/alerts.yaml"
DASHBOARD = DEPLOY / "grafana/tidings.json"
WORKFLOW = DEPLOY.parent / ".github/workflows/release.yml"
SIGN = "openssl req -x509 -nodes -subj /CN=example -newkey ed25519 -out tls.crt -keyout tls.key"

EVERY_OPTION = {
    "bus": {"credsSecret": "nats"},
    "config": '[proxy]\nto = ["http://127.0.0.1:8000"]\n[channels.lobby]\npolicy = "true"\n',
    "env": {"TIDINGS_SERVE_TRUSTED_PROXIES": "10.0.0.0/8"},
    "networkPolicy": {"clients": [{"namespaceSelector": {}}]},
    "nodeSelector": {"disk": "ssd"},
    "podLabels": {"team": "web"},
    "prometheus": {"enabled": True, "labels": {"release": "monitoring"}},
    "secretEnv": {
        "TIDINGS_AUTH_JWT_SECRET": {"name": "auth", "key": "jwt"},
        "TIDINGS_BUS_URL": {"name": "nats", "key": "url"},
    },
    "service": {"markPort": 6309, "proxyPort": 81},
    "tlsSecret": "certificate",
    "tokensSecret": "tokens",
}
# The chart cannot know this about your NATS.
SYNCED = {"TIDINGS_BUS_ASSUME_SYNC_ALWAYS": "true"}
SECRETS = {
    "auth": {"jwt": "a secret that is at least 32 bytes long"},
    "nats": {"url": "tls://user:password@127.0.0.1:4222", "nats.creds": ""},
    "tokens": {"tokens.toml": "[tokens]\n", "protected.toml": "closed = []\n"},
}


def run(*command, **options):
    result = subprocess.run(command, capture_output=True, text=True, timeout=300, **options)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def helm(*arguments, values):
    program = tools.need("helm")
    return run(program, *arguments, CHART, "--values", "-", input=yaml.safe_dump(values))


def promtool(*arguments):
    return run(tools.need("promtool"), *arguments)


@pytest.fixture
def check(tmp_path):
    """Runs `serve --check`, and returns the effective configuration."""

    def check(variables):
        variables = variables | {"AWS_ENDPOINT_URL": endpoint, "AWS_EC2_METADATA_DISABLED": "true"}
        variables = {"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy"} | variables
        serve, options = [os.environ["TIDINGS_BIN"], "serve"], {"env": variables, "cwd": tmp_path}
        result = subprocess.run([*serve, "--check"], capture_output=True, text=True, **options)
        assert result.stderr == "The configuration is valid.\n"
        return tomllib.loads(run(*serve, "--print-config", **options))

    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        endpoint = f"https://127.0.0.1:{unused.getsockname()[1]}"
        yield check


def mount(pod, config_map, root):
    """Creates the pod's volumes below `root`, and returns its variables with paths in there."""
    (container,), volumes = pod["containers"], {it["name"]: it for it in pod["volumes"]}
    for volume_mount in container["volumeMounts"]:
        folder, volume = root / volume_mount["mountPath"][1:], volumes[volume_mount["name"]]
        folder.mkdir(parents=True)
        secret = volume.get("secret", {}).get("secretName")
        if secret == "certificate":
            run(*SIGN.split(), cwd=folder)
        files = config_map["data"] if "configMap" in volume else SECRETS.get(secret, {})
        for name, text in files.items():
            (folder / name).write_text(text)
    variables = {}
    for variable in container["env"]:
        assert variable["name"] not in variables
        if reference := variable.get("valueFrom", {}).get("secretKeyRef"):
            variables[variable["name"]] = SECRETS[reference["name"]][reference["key"]]
        else:
            variables[variable["name"]] = re.sub("^/", f"{root}/", variable["value"])
    return variables


@pytest.mark.parametrize("values", [{}, EVERY_OPTION], ids=["defaults", "every option"])
def test_the_chart_renders_valid_manifests_and_a_valid_configuration(values, check, tmp_path):
    helm("lint", "--strict", values=values)
    manifests = list(yaml.safe_load_all(helm("template", "app", values=values)))
    for manifest in manifests:
        # The package has no schemas for the Prometheus Operator's resources.
        if not manifest["apiVersion"].startswith("monitoring."):
            kubernetes_validate.validate(manifest, "1.37", strict=True)
    kinds = {it["kind"]: it for it in manifests}
    pod = kinds["Deployment"]["spec"]["template"]["spec"]
    config = check(mount(pod, kinds["ConfigMap"], tmp_path) | SYNCED)

    ports = {it["name"]: it for it in pod["containers"][0]["ports"]}
    listeners = {name: config["serve"][name] for name in ["http", "mark", "metrics"]}
    listeners["peers"] = config["peers"]["listen"]
    for name, address in listeners.items():
        assert address == f"[::]:{ports[name]['containerPort']}"
    rules = kinds["NetworkPolicy"]["spec"]["ingress"]
    allowed = [(it["port"], it["protocol"]) for rule in rules for it in rule["ports"]]
    services = {it["metadata"]["name"]: it["spec"] for it in manifests if it["kind"] == "Service"}
    for port in [it for service in services.values() for it in service["ports"]]:
        assert (ports[port["targetPort"]]["containerPort"], port["protocol"]) in allowed
    assert services[config["peers"]["service"]]["clusterIP"] == "None"

    limits = config["limits"]["web"]
    drain_s = (limits["closing_window_max_ms"] + 2 * limits["drain_timeout_ms"]) / 1000
    delay_s = pod["containers"][0]["lifecycle"]["preStop"]["sleep"]["seconds"]
    assert pod["terminationGracePeriodSeconds"] > delay_s + drain_s
    if values:
        (tmp_path / "rules.yaml").write_text(yaml.safe_dump(kinds["PrometheusRule"]["spec"]))
        promtool("check", "rules", tmp_path / "rules.yaml")


def test_a_cluster_needs_no_bucket(check, tmp_path):
    manifests = yaml.safe_load_all(helm("template", "app", values={"documents": {"store": ""}}))
    kinds = {manifest["kind"]: manifest for manifest in manifests}
    pod = kinds["Deployment"]["spec"]["template"]["spec"]
    variables = mount(pod, kinds["ConfigMap"], tmp_path) | SYNCED
    assert "TIDINGS_BUS_URL" in variables and "store" not in check(variables)["documents"]


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"replicas": 2}, "replicas"),
        ({"bus": {"url": "nats://user:password@nats"}}, "bus"),
        ({"service": {"markPort": 6309}}, "needs tlsSecret"),
    ],
)
def test_the_chart_rejects_mistakes(values, message):
    with pytest.raises(AssertionError, match=message):
        helm("template", "app", values=values)


@pytest.fixture
def postgres():
    postgres = Postgres()
    postgres.start()
    yield postgres
    postgres.stop()


def test_the_compose_file_gives_its_nodes_a_valid_configuration(check, postgres, tmp_path):
    compose = [tools.need("docker-compose"), "--file", COMPOSE / "compose.yaml"]
    services = yaml.safe_load(run(*compose, "config"))["services"]
    volumes = [it for service in services.values() for it in service.get("volumes", [])]
    assert all(Path(it["source"]).is_file() for it in volumes if it["type"] == "bind")
    run(*services["init"]["entrypoint"], cwd=tmp_path)
    postgres.ask((COMPOSE / "schema.sql").read_text())
    text = (COMPOSE / "tidings.toml").read_text()
    (tmp_path / "tidings.toml").write_text(text.replace('"/auth/', '"'))
    local = {"TIDINGS_CONFIG": "tidings.toml", "TIDINGS_DATABASE_URL": postgres.url}
    check(services["node1"]["environment"] | local)
    for name, pattern in [
        ("tidings.toml", r'[/"](\w+):\d+'),
        ("nats.conf", r"//(\w+):"),
        ("nginx.conf", r"server (\w+):"),
    ]:
        hosts = set(re.findall(pattern, (COMPOSE / name).read_text()))
        assert len(hosts) >= 3 and hosts <= set(services)


def test_the_release_workflow_passes_actionlint():
    actionlint = tools.need("actionlint")
    shellcheck = tools.need("shellcheck")
    assert run(actionlint, "-shellcheck", shellcheck, WORKFLOW) == ""


@pytest.fixture(scope="module")
def series(tmp_path_factory):
    """The metrics of a server that has one query and one webhook."""
    tmp_path = tmp_path_factory.mktemp("metrics")
    tidings, log = os.environ["TIDINGS_BIN"], tmp_path / "log"
    schema = "create table t (id integer primary key)"
    run(tidings, "sql", "--create", "--database", "app.db", schema, cwd=tmp_path)
    query = '[queries.q]\nsql = "select id from t"\npolicy = "true"\n'
    public = '[documents]\npublic = ["/"]\n'
    receiver = Receiver()
    (tmp_path / "tidings.toml").write_text(public + query + receiver.table("documents", "/"))
    flags = [f"--{name}=127.0.0.1:0" for name in ["admin", "http", "mark"]]
    with log.open("w") as output:
        command = [tidings, "serve", "--database", "app.db", *flags]
        server = subprocess.Popen(command, cwd=tmp_path, stderr=output)
    try:
        admin = wait_for(lambda: re.search(r"(http://[\d.:]+)/readyz", log.read_text()))[1]
        api = re.search(r"API +(http://[\d.:]+)", log.read_text())[1]
        # Some series appear with their first request or gap.
        run(tidings, "watch", "/", "--since=000000000000:1", "--until-caught-up", "--url", api)
        with receiver:
            return httpx.get(f"{admin}/metrics", timeout=PATIENCE_S).text
    finally:
        server.kill()
        wait_or_kill(server)
        assert_quiet(log.read_text())


def assert_exist(series, expression, used):
    """Checks that each metric in `expression` exists, with its selector's labels and `used`."""
    # The cluster tests in Rust check the metrics of the bus.
    for name, selector in re.findall(r"(tidings_(?!bus_)\w+)(\{.*?\})?", expression):
        sample = re.search(rf"^{name}(\{{.*\}})? ", series, re.MULTILINE)
        assert sample, name
        labels = {"instance", "job", *re.findall(r"(\w+)=", sample[0])}
        assert {*used, *re.findall(r"(\w+)=", selector)} <= labels, name


def test_the_alerts_fire_and_name_only_metrics_and_labels_that_exist(series):
    promtool("test", "rules", Path(__file__).with_name("alerts.yaml"))
    for rule in yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]:
        assert_exist(series, rule["expr"], re.findall(r"\$labels\.(\w+)", str(rule["annotations"])))


def test_the_dashboard_has_valid_queries_of_metrics_and_labels_that_exist(series, tmp_path):
    dashboard = json.loads(DASHBOARD.read_text())
    for variable in dashboard["templating"]["list"]:
        assert_exist(series, variable["query"], re.findall(r", (\w+)\)", variable["query"]))
    rules = []
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            assert_exist(series, target["expr"], re.findall(r"\{\{(\w+)", target["legendFormat"]))
            expression = target["expr"].replace("$__rate_interval", "1m")
            rules.append({"record": f"panel_{panel['id']}_{target['refId']}", "expr": expression})
    path = tmp_path / "rules.yaml"
    path.write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    assert rules and f"{len(rules)} rules found" in promtool("check", "rules", path)
