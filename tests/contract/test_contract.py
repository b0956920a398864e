"""Runs each cell of the contract, and checks that the table has every path of the product."""

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import nodes
import pytest
import situations
from backend import Backend
from effects import Case
from nodes import Node
from postgres import Postgres
from situations import ANN, Row, Situation
from table import NOT_WRITES, ROWS

ROOT = Path(__file__).resolve().parents[2]


def revoke_temporary_credentials(node: Node) -> None:
    node.pusher_secrets = "permanent"
    node.reload()
    code, output = node.run("token", "revoke", "temporary")
    assert code == 0, output


# Each column, and what happens to the server at the `yield` of its checks.
COLUMNS: dict[Situation, Callable[[Node], None] | None] = {
    situations.response_is_lost: None,
    situations.user_changes: None,
    situations.credential_expires: revoke_temporary_credentials,
    situations.second_worker_runs: None,
    situations.write_is_refused: None,
    situations.server_restarts: Node.crash_and_restart,
    situations.schema_changes: Node.deploy,
    situations.second_node_runs: None,
}


@pytest.fixture(scope="module")
def backend() -> Iterator[Backend]:
    with Backend() as backend:
        yield backend
        backend.shutdown()


@pytest.fixture(scope="module")
def one_node(tmp_path_factory: pytest.TempPathFactory, backend: Backend) -> Iterator[list[Node]]:
    with ExitStack() as stack:
        yield nodes.start(stack, [Node(tmp_path_factory.mktemp("single") / "only", backend)])


@pytest.fixture(scope="module")
def two_nodes(
    tmp_path_factory: pytest.TempPathFactory, backend: Backend, cluster: Postgres
) -> Iterator[list[Node]]:
    with ExitStack() as stack:
        yield nodes.start_cluster(stack, tmp_path_factory.mktemp("cluster"), backend, cluster)


@pytest.fixture(scope="module")
def columns() -> dict[Situation, dict[str, Exception | None]]:
    """The failure of each cell in the columns that have run."""
    return {}


def cell(row: Row, column: Situation) -> Situation | str:
    return row.cells.get(column, column)


def title(row: Row) -> str:
    return f"{row.path} {row.variant}".strip().replace(" ", "_")


def run_column(column: Situation, rows: list[Row], servers: list[Node]) -> dict:
    """Runs every check up to its `yield`, then the column's event, and then the rest of each."""
    failures: dict[str, Exception | None] = dict.fromkeys(map(title, rows))
    cases = {title(row): Case(servers) for row in rows}
    checks = {title(row): cell(row, column)(row, cases[title(row)]) for row in rows}

    def advance(name: str) -> None:
        try:
            next(checks[name], None)
        except Exception as failure:
            failures[name] = failure

    for name in checks:
        advance(name)
    try:
        if event := COLUMNS[column]:
            event(servers[0])
    except Exception as failure:
        return dict.fromkeys(failures, failure)
    for name in checks:
        with cases[name].resources:
            advance(name)
    return failures


@pytest.mark.parametrize(
    ("column", "row"),
    [
        pytest.param(column, row, id=f"{column.__name__}-{title(row)}")
        for column in COLUMNS
        for row in ROWS
        if callable(cell(row, column))
    ],
)
def test_cell(request: pytest.FixtureRequest, columns: dict, column: Situation, row: Row) -> None:
    if column not in columns:
        is_clustered = column is situations.second_node_runs
        servers = request.getfixturevalue("two_nodes" if is_clustered else "one_node")
        selected = [getattr(item, "callspec", None) for item in request.session.items]
        params = [callspec.params for callspec in selected if callspec]
        rows = [param["row"] for param in params if param.get("column") is column]
        columns[column] = run_column(column, rows, servers)
    if failure := columns[column][title(row)]:
        raise failure


def variants(file: str, enum: str) -> list[str]:
    source = (ROOT / file).read_text()
    body = re.search(rf"enum {enum}\b.*?\n}}", source, re.DOTALL)[0]
    return re.findall(r"^    ([A-Z]\w+)", body, re.MULTILINE)


def routes(node: Node) -> set[str]:
    """The routes other than GET, including those that the OpenAPI description omits."""
    paths = node.http.get("/v1/openapi.json").json()["paths"].values()
    operations = [(method, operation) for path in paths for method, operation in path.items()]
    described = {operation["operationId"] for method, operation in operations if method != "get"}
    sources = "".join(file.read_text() for file in (ROOT / "crates/web/src").rglob("*.rs"))
    pattern = r'method: [\w:]*Method::(?!GET)\w+,\s+(?:template: .*\s+)?id: "(\w+)"'
    # The description also repeats the route `mutate` for each declared mutation.
    names = described | set(re.findall(pattern, sources))
    return {re.sub("^mutate_.*", "mutate", name) for name in names}


def writing_tools(node: Node) -> set[str]:
    headers = ANN.headers | {"Accept": "application/json, text/event-stream"}
    request = {"jsonrpc": "2.0", "id": 1, "method": "tools/list"}
    tools = node.http.post("/mcp", json=request, headers=headers).json()["result"]["tools"]
    names = [tool["name"] for tool in tools if not tool["annotations"]["readOnlyHint"]]
    return {re.sub("^mutate_.*", "mutate_NAME", name) for name in names}


def test_every_path_has_a_row_or_writes_nothing(one_node: list[Node]) -> None:
    product = {
        "route": routes(one_node[0]),
        "tool": writing_tools(one_node[0]),
        "frame": variants("crates/base/wire/src/sync/client.rs", "ClientFrame"),
        "pusher": variants("crates/net/pusher/src/frames/client.rs", "ClientFrame"),
        "verb": variants("crates/base/wire/src/verb.rs", "Verb"),
        "held": variants("crates/messaging/holds/src/socket/event.rs", "Event"),
        "grip": ["/publish", "/recover"],
    }
    paths = {f"{kind} {name}" for kind, names in product.items() for name in names}
    assert paths == {row.path for row in ROWS} ^ set(NOT_WRITES)
    assert len({title(row) for row in ROWS}) == len(ROWS), "give each row of a path a `variant`"
