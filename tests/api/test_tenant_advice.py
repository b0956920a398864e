"""What MCP tools and the library tell a tenant whose folder is below a protected one."""

import re
from collections.abc import Iterator

import pytest
from node import Node

Tenant = tuple[Node, str]


@pytest.fixture(scope="module")
def tenant(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tenant]:
    """A server, and Acme's token."""
    node = Node(tmp_path_factory.mktemp("tenants"))
    operator, acme = (
        node.run("token", "add", "--data", "data", *patterns.split())
        for patterns in [
            "--read /tenants/ --read /agents/ --publish /**",
            "--read /tenants/acme/ --read /agents/acme.*/** --publish /tenants/acme/",
        ]
    )
    with node.running("serve"):
        for path in ["/tenants/acme/plan.md", "/tenants/globex/plan.md"]:
            node.write(path, "# Plan", operator)
        for path in ["/tenants/acme/old.md", "/agents/acme.bot/inbox/task.md"]:
            node.write(path, "# Done", operator)
            node.request("DELETE", f"/v1/documents{path}", operator).raise_for_status()
        yield node, acme


@pytest.mark.parametrize(
    ("tool", "argument", "value"),
    [
        ("search_documents", "folder", "/tenants/"),
        ("list_documents", "folder", "/tenants/"),
        ("mailbox_list", "agent", "acme-bot"),
    ],
)
def test_a_denied_tool_names_its_argument_and_the_readable_folders(
    tenant: Tenant, tool: str, argument: str, value: str
) -> None:
    node, token = tenant
    call = {"name": tool, "arguments": {argument: value}}
    response = node.client.post(
        f"{node.url}/mcp",
        headers={
            "Authorization": f"Bearer {token}",
            "Accept": "application/json, text/event-stream",
        },
        json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call},
    )
    assert '"code":"not-permitted"' in response.text
    assert f"`{argument}`" in response.text
    assert "can read /tenants/acme/ and /agents/acme.*/." in response.text
    assert "globex" not in response.text


@pytest.mark.parametrize("page", ["/tenants/acme/", "/tenants/acme/plan.md"])
def test_the_tree_leads_through_a_protected_folder(tenant: Tenant, page: str) -> None:
    node, token = tenant
    html = node.request("GET", f"/library{page}", token).text
    [tree] = re.findall(r'id="ui:nav".*?</nav>', html, re.DOTALL)
    links = re.findall(r'href="[^"]*/library(/tenants[^"]*)"', tree)
    assert links == ["/tenants/", "/tenants/acme/", "/tenants/acme/plan.md"]
    denied = node.request("GET", "/library/tenants/globex/?part=sidebar&open=/tenants", token)
    assert "globex" not in denied.text


def test_the_top_bar_marks_the_library(tenant: Tenant) -> None:
    node, token = tenant
    header = node.request("GET", "/library/", token).text.split("</header>")[0]
    assert re.findall(r'aria-current="page">(\w+)', header) == ["Library"]


@pytest.mark.parametrize("view", ["", "?edit"])
def test_the_library_advises_no_restore_of_a_closed_message(tenant: Tenant, view: str) -> None:
    node, token = tenant
    message = node.request("GET", f"/library/agents/acme.bot/inbox/task.md{view}", token).text
    assert "This message is closed" in message and "--undo" not in message
    assert "--undo" in node.request("GET", f"/library/tenants/acme/old.md{view}", token).text
