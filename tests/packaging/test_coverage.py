"""Every file in `deploy/` has a test that runs it, or a reason why none can."""

from pathlib import Path

TESTS = Path(__file__).parents[1]
DEPLOY = TESTS.parent / "deploy"

CHART = """
    Chart.yaml files/standalone.toml templates/_helpers.tpl templates/configmap.yaml
    templates/deployment.yaml templates/persistentvolumeclaim.yaml values.schema.json values.yaml"""

RUN_BY = {
    "backends/test_nginx.py::test_websockets_pass": ["nginx.conf"],
    "backends/test_production.py::test_a_page_is_live_behind_caddy": ["site/tidings.caddy"],
    "backends/test_production.py::test_a_page_is_live_until_tidings_is_removed": [
        "site/app.env",
        "site/nginx-http.conf",
        "site/nginx-server.conf",
        "site/tidings.toml",
    ],
    "packaging/test_compose_cluster.py::test_the_compose_file_runs_a_cluster": [
        "compose/compose.yaml",
        "compose/nats.conf",
        "compose/nginx.conf",
        "compose/schema.sql",
        "compose/tidings.toml",
    ],
    "packaging/test_deploy.py::test_the_alerts_fire_and_name_only_metrics_and_labels_that_exist": [
        "helm/tidings/files/alerts.yaml"
    ],
    "packaging/test_service.py::test_the_shipped_unit_serves_and_reports_a_failed_reload": [
        "tidings.service"
    ],
    "packaging/test_standalone.py::test_the_chart_installs_one_server_or_a_cluster": [
        f"helm/tidings/{name}" for name in CHART.split()
    ],
    "packaging/test_standalone.py::test_the_compose_file_runs_one_server": [
        "compose/standalone.toml",
        "compose/standalone.yaml",
    ],
}

CANNOT_RUN = {
    "It needs a container engine and a registry. Tests run its variables and health check": [
        "Containerfile"
    ],
    "Neither Debian nor conda-forge has Grafana. promtool checks its queries": [
        "grafana/tidings.json"
    ],
    "It needs the Prometheus Operator. promtool checks its rules": [
        "helm/tidings/templates/prometheus.yaml"
    ],
    "It takes effect only on Kubernetes nodes. A real API server accepts it": [
        "helm/tidings/templates/networkpolicy.yaml",
        "helm/tidings/templates/poddisruptionbudget.yaml",
        "helm/tidings/templates/service.yaml",
        "helm/tidings/templates/serviceaccount.yaml",
    ],
}


def test_every_file_has_a_test_or_a_reason() -> None:
    files = [str(path.relative_to(DEPLOY)) for path in DEPLOY.rglob("*") if path.is_file()]
    listed = [name for names in [*RUN_BY.values(), *CANNOT_RUN.values()] for name in names]
    assert sorted(files) == sorted(listed), "list each file in RUN_BY or in CANNOT_RUN"
    for test in RUN_BY:
        file, name = test.split("::")
        assert f"\ndef {name}(" in (TESTS / file).read_text(), test
