"""The rows of the mailbox tools. Each case has its own agent, whose first message is `a.md`."""

from dataclasses import replace

from effects import Case, documents
from situations import Row, another_user_changes_nothing, user_changes
from writes import KEY, tool

MESSAGE = "/agents/$name/inbox/a.md"
HOLDER = {"path": MESSAGE, "worker": "w", "attempt": 1}
EARLIER_HOLDER = HOLDER | {"worker": "earlier"}

SEND = tool("mailbox_send", agent="$name", id="a", text="task")
CLAIM = tool("mailbox_claim", agent="$name", worker="w")
REPLY = tool("mailbox_reply", **HOLDER, text="more")


def messages(case: Case) -> list[str]:
    return documents(replace(case, name=f"agents/{case.name}/inbox"))


def store_failed_message(case: Case) -> None:
    """Stores the state that a worker records, without waiting for a lease to expire."""
    state = {"state": "failed", "worker": "w", "attempt": "1", "max-attempts": "1", "lease-ms": "0"}
    headers = {f"Tidings-Meta-Mailbox-{key}": value for key, value in state.items()}
    headers |= {"Tidings-Meta-Mailbox": "1"} | case.node.tokens["admin"].headers
    target = f"/v1/documents/agents/{case.name}/inbox/a.md"
    case.node.http.put(target, content="task", headers=headers).raise_for_status()


MAILBOX_ROWS = [
    Row(
        path="tool mailbox_send",
        write=SEND,
        observe=[messages],
        once=["a.md v1"],
        since=[CLAIM, REPLY],
        refused=[tool("mailbox_send", agent="$name", id="a/b", text="task")],
        other_write=tool("mailbox_send", agent="$name", id="a", text="another task"),
        cells={user_changes: another_user_changes_nothing(is_accepted=True)},
    ),
    Row(
        path="tool mailbox_claim",
        prepare=[SEND],
        write=tool("mailbox_claim", agent="$name", worker="w", idempotency_key=KEY),
        observe=[messages],
        once=["a.md v2"],
        since=[tool("mailbox_send", agent="$name", id="0", text="an earlier name")],
        refused=[tool("mailbox_claim", agent="$name", worker="w", lease_seconds=10**9)],
        other_write=tool("mailbox_claim", agent="$name", worker="other", idempotency_key=KEY),
    ),
    Row(
        path="tool mailbox_reply",
        prepare=[SEND, CLAIM],
        write=tool("mailbox_reply", **HOLDER, text="done", idempotency_key=KEY),
        observe=[messages],
        once=["a.md v3"],
        since=[REPLY],
        refused=[tool("mailbox_reply", **EARLIER_HOLDER, text="done", idempotency_key=KEY)],
        other_write=tool("mailbox_reply", **HOLDER, text="other", idempotency_key=KEY),
    ),
    Row(
        path="tool mailbox_renew",
        prepare=[SEND, CLAIM],
        write=tool("mailbox_renew", **HOLDER, lease_seconds=900, idempotency_key=KEY),
        observe=[messages],
        once=["a.md v3"],
        since=[tool("mailbox_renew", **HOLDER, lease_seconds=1800)],
        refused=[tool("mailbox_renew", **EARLIER_HOLDER, idempotency_key=KEY)],
        other_write=tool("mailbox_renew", **HOLDER, lease_seconds=60, idempotency_key=KEY),
    ),
    Row(
        path="tool mailbox_close",
        prepare=[SEND, CLAIM],
        write=tool("mailbox_close", **HOLDER),
        observe=[messages],
        once=["a.md v3 archived"],
        since=[REPLY, tool("mailbox_retry", path=MESSAGE)],
        is_final=True,
        refused=[tool("mailbox_close", **EARLIER_HOLDER)],
        cells={user_changes: another_user_changes_nothing(is_accepted=True)},
    ),
    Row(
        path="tool mailbox_retry",
        prepare=[store_failed_message],
        write=tool("mailbox_retry", path=MESSAGE, idempotency_key=KEY),
        observe=[messages],
        once=["a.md v2"],
        since=[store_failed_message],
        refused=[tool("mailbox_retry", path=MESSAGE, attempts=-1)],
    ),
]
