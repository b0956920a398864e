"""Gives the guides to the orders service what its README asks of their reader."""

import uuid
from pathlib import Path

import pytest
import tools

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def orders_environment(cluster) -> dict[str, str]:
    """The variables of the service, with an empty database."""
    database = f"orders_{uuid.uuid4().hex}"
    cluster.ask(f"create database {database}")
    return {
        "DATABASE_URL": cluster.url.removesuffix("postgres") + database,
        "ORDERS_EMAIL_KEY": "a key for tests",
        "PYTHONPATH": str(ROOT / "clients/python/src"),
    }


@pytest.fixture(autouse=True)
def prepare_orders_guide(request: pytest.FixtureRequest) -> None:
    if request.node.originalname != "test_page":
        return
    if "cd examples/orders-service\n" not in request.node.callspec.params["page"].read_text():
        return
    env = request.getfixturevalue("session").env
    env |= request.getfixturevalue("orders_environment")
    env["TIDINGS_URL"] = f"http://{env['TIDINGS_SERVE_HTTP']}"
    env["PATH"] += f":{tools.need('postgres').parent}"
    env["LD_LIBRARY_PATH"] = tools.environment("postgres").get("LD_LIBRARY_PATH", "")
