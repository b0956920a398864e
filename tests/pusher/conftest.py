"""Tests share one server and one cluster, and keep apart by the names of their channels."""

import uuid
from contextlib import ExitStack, contextmanager

import nats_server
import pytest
import tools
from ports import TARGET
from pusher_libraries import CLIENTS, Application, Driver
from pusher_nodes import Node, Socket


@pytest.fixture(scope="session")
def node_driver():
    if not (CLIENTS / "node_modules").exists():
        pytest.skip("Pusher's npm packages: run cargo xtask test pusher")
    with Driver(tools.need("node"), CLIENTS / "driver.js") as driver:
        yield driver
        driver.kill()


@pytest.fixture(scope="session")
def java_driver():
    java = tools.need("java")
    jars = TARGET / "pusher-jars"
    if not jars.exists():
        pytest.skip("Pusher's Java client: run cargo xtask test --install pusher")
    # Optimising so short a run would double its CPU time.
    flags = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "--class-path", jars / "*"]
    with Driver(java, "-Dstdout.encoding=UTF-8", *flags, CLIENTS / "Driver.java") as driver:
        yield driver
        driver.kill()


@pytest.fixture(scope="session")
def application(node_driver):
    with Application(node_driver) as application:
        yield application
        application.shutdown()
    assert not application.invalid


@pytest.fixture(scope="session")
def running(tmp_path_factory, application):
    """Starts servers for a `with` block. Its two nodes are the same one, unless in a cluster."""

    @contextmanager
    def running(is_cluster=False, tables=None):
        folder = tmp_path_factory.mktemp("pusher")
        with ExitStack() as stack:
            bus = {"url": stack.enter_context(nats_server.running(folder))} if is_cluster else None
            names = ["first", "second"] if is_cluster else ["only"]
            nodes = [Node(folder / name, f"{application.url}/hook", bus) for name in names]
            for node in nodes:
                node.tables |= tables or {}
                stack.callback(node.stop)
                node.launch()
            yield nodes[0], nodes[-1]

    return running


@pytest.fixture(scope="session")
def node(running):
    with running() as (node, _):
        yield node


@pytest.fixture(scope="session")
def two_nodes(running):
    with running(is_cluster=True) as nodes:
        yield nodes


@pytest.fixture(params=[False, True], ids=["single", "cluster"])
def is_cluster(request):
    return request.param


@pytest.fixture
def nodes(request, node, is_cluster):
    return request.getfixturevalue("two_nodes") if is_cluster else (node, node)


@pytest.fixture
def name():
    """For the channels and users of one test."""
    return uuid.uuid4().hex


@pytest.fixture
def connect():
    """Opens a `Socket`, which is closed after the test."""
    with ExitStack() as stack:

        def connect(*arguments, **options):
            opened = Socket(*arguments, **options)
            stack.callback(opened.socket.close)
            return opened

        yield connect
