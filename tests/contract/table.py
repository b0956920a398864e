"""The rows of the contract: every path on which a client can write. See the README."""

from dataclasses import replace
from functools import partial

from effects import (
    aggregates,
    backend_writes,
    documents,
    finite_stream,
    heard,
    history,
    hold,
    hold_replay,
    holds,
    note_hold_position,
    notes,
    subscribe,
    subscriptions,
    team_events,
)
from live import token
from mailboxes import MAILBOX_ROWS
from nodes import FRAMES_BURST, Caller
from pusher_protocol import (
    CACHE_CHANNEL,
    CHANNEL,
    SHOP,
    ClientEvent,
    Signed,
    cached,
    join,
    received,
    sign_in,
    signed_in,
)
from situations import (
    BOB,
    OUTSIDER,
    Row,
    another_user_changes_nothing,
    arrives_once,
    backend_response_is_lost,
    credential_expires,
    from_bob,
    members_join_again,
    response_is_lost,
    schema_changes,
    second_node_runs,
    second_worker_runs,
    server_restarts,
    user_changes,
)
from writes import KEY, Frame, HeldMessage, Http, Mark, tool

NOT_WRITES = {
    "route compactEventLog": "frees the space of events that are already unreadable",
    "route createLiveQuery": "runs a read-only statement, and signs a handle for it",
    "route declareQuery": "declares a query in memory, only in development mode",
    "route demoAsk": "belongs to the sample application of `tidings demo`",
    "route demoReceiveWebhook": "belongs to the sample application of `tidings demo`",
    "route demoTaskForm": "belongs to the sample application of `tidings demo`",
    "route reportCommit": "publishes only what the database has committed, under its stored key",
    "route startRecording": "notes a position in memory; a page refetches if that is lost",
    "route finishRecording": "caches what a request has read; a page refetches if that is lost",
    "route libraryDraft": "renders or merges a draft, and stores nothing",
    "route mcp": "carries the tools, which have their own rows",
    "route mcpEndSession": "drops the caller's own subscriptions",
    "route readShapeSubset": "reads rows",
    "grip /recover": "reports a gap, on which clients only read again",
    "frame Ignored": "is dropped",
    **{f"frame {name}": "changes only its connection" for name in ["Beat", "Hello", "Token"]},
    **{f"frame {name}": "only reads" for name in ["Subscribe", "Unsubscribe"]},
    **{f"pusher {name}": "changes only its connection" for name in ["Ping", "Pong", "SignIn"]},
    **{
        f"pusher {name}": "only reads; a member of a presence channel ends with its connection"
        for name in ["Subscribe", "Unsubscribe"]
    },
    **{f"verb {name}": "only reads" for name in ["Fetch", "List", "Lookup", "Versions", "Watch"]},
    **{
        f"held {name}": "reports the state of the connection, and carries no message"
        for name in ["Open", "Ping", "Pong", "Close", "Disconnect"]
    },
}

A_MD = "/$name/a.md"
DOCUMENT = f"/v1/documents{A_MD}"
CREATE = Http("PUT", DOCUMENT, "first")
EDIT = Http("POST", f"{DOCUMENT}?append", "more")
ARCHIVE = Http("DELETE", DOCUMENT)
RESTORE = Http("POST", f"{DOCUMENT}?unarchive")
MOVE = f"/v1/move?from={A_MD}&to=/$name/b.md"

PUBLISHING = Row(
    path="route publishDocument",
    prepare=[CREATE],
    write=Http("PUT", DOCUMENT, "second", KEY),
    observe=[documents],
    once=["a.md v2"],
    since=[EDIT],
    refused=[Http("PUT", f"{DOCUMENT}?expect=7", "second", KEY)],
)
ARCHIVING = Row(
    path="route archiveDocument",
    prepare=[CREATE],
    write=replace(ARCHIVE, key=KEY),
    observe=[documents],
    once=["a.md v1 archived"],
    since=[RESTORE],
    refused=[Http("DELETE", f"{DOCUMENT}?expect=7", key=KEY)],
)
RESTORING = Row(
    path="route changeDocument",
    variant="unarchive",
    prepare=[CREATE, ARCHIVE],
    write=replace(RESTORE, key=KEY),
    observe=[documents],
    once=["a.md v1"],
    since=[ARCHIVE],
    refused=[Http("POST", f"{DOCUMENT}?unarchive&expect=7", key=KEY)],
)
MOVING = Row(
    path="route moveDocument",
    prepare=[CREATE, Http("PUT", "/v1/documents/$name/c.md", "taken")],
    write=Http("POST", MOVE, key=KEY),
    observe=[documents],
    once=["a.md v1 archived", "b.md v1", "c.md v1"],
    since=[Http("POST", f"/v1/move?from=/$name/b.md&to={A_MD}")],
    refused=[Http("POST", f"{MOVE}&expect=7"), Http("POST", MOVE.replace("b.md", "c.md"), key=KEY)],
)
DOCUMENT_ROWS = [
    replace(PUBLISHING, other_write=Http("PUT", DOCUMENT, "third", KEY)),
    replace(
        PUBLISHING,
        variant="expect",
        write=Http("PUT", f"{DOCUMENT}?expect=1", "second"),
        has_precondition=True,
    ),
    Row(
        path="route publishDocument",
        variant="attachment",
        write=Http("PUT", "/v1/documents/$name/a.svg", "<svg/>", KEY),
        observe=[documents],
        once=["a.svg v1"],
        since=[Http("PUT", "/v1/documents/$name/a.svg", "<svg></svg>")],
        refused=[Http("PUT", "/v1/documents/$name/a.svg?expect=7", "<svg/>", KEY)],
    ),
    replace(
        PUBLISHING,
        path="route changeDocument",
        variant="append",
        write=replace(EDIT, key=KEY),
        refused=[Http("POST", f"{DOCUMENT}?append&expect=7", "more", KEY)],
    ),
    ARCHIVING,
    RESTORING,
    replace(MOVING, other_write=Http("POST", MOVE.replace("b.md", "d.md"), key=KEY)),
]


def mark(row: Row, verb: str, variant: str, command: str, **changes: object) -> Row:
    """`row` over Mark, which has no idempotency keys: `command` names the version it expects."""
    return replace(
        row,
        path=f"verb {verb}",
        variant=variant,
        write=Mark(f"{command} --expect 1"),
        refused=[Mark(f"{command} --expect 7")],
        has_precondition=True,
        **changes,
    )


MARK_ROWS = [
    mark(PUBLISHING, "Publish", "", f"publish {A_MD} notes/a.md"),
    mark(PUBLISHING, "Append", "", f"append {A_MD} notes/a.md"),
    mark(ARCHIVING, "Archive", "", f"archive {A_MD}", since=[RESTORE, EDIT]),
    mark(RESTORING, "Publish", "unarchive", f"archive --undo {A_MD}", since=[EDIT, ARCHIVE]),
    Row(
        path="verb Publish",
        variant="batch",
        write=Mark("import notes /$name/"),
        observe=[documents],
        once=["a.md v1"],
        since=[EDIT],
        has_precondition=True,
    ),
]


def mcp(row: Row, name: str, has_precondition: bool = False, **arguments: object) -> Row:
    """`row` as the document tool `name`."""
    return replace(
        row,
        path=f"tool {name}",
        variant="",
        write=tool(name, path=A_MD, **arguments),
        refused=[tool(name, path=A_MD, **arguments | {"expected_version": 7})],
        has_precondition=has_precondition,
    )


MCP_ROWS = [
    mcp(PUBLISHING, "publish_document", True, body="new", expected_version=1, idempotency_key=KEY),
    mcp(PUBLISHING, "edit_document", True, old="first", new="first, again", expected_version=1),
    mcp(PUBLISHING, "append_document", text="more", idempotency_key=KEY),
    mcp(ARCHIVING, "archive_document", idempotency_key=KEY),
    mcp(RESTORING, "restore_document", idempotency_key=KEY),
    mcp(MOVING, "move_document", to="/$name/b.md", idempotency_key=KEY),
]

AGGREGATE = "/v1/events/shop/$name/a"
EVENTS = [{"type": "paid"}]
APPEND = Http("POST", AGGREGATE, EVENTS)
DELETE = Http("DELETE", f"{AGGREGATE}?recreate=true")


def atomic(last_name: str, **last_entry: object) -> Http:
    entries = [{"name": f"shop/$name/{name}", "events": EVENTS} for name in "ab"]
    entries.append({"name": f"shop/$name/{last_name}", **last_entry})
    return Http("POST", "/v1/events", {"appends": entries}, KEY)


APPENDING = Row(
    path="route appendEvents",
    prepare=[APPEND],
    write=replace(APPEND, key=KEY),
    observe=[aggregates],
    once=["a#1 1..2"],
    since=[DELETE, APPEND],
    refused=[Http("POST", f"{AGGREGATE}?expect=7", EVENTS), Http("POST", AGGREGATE, [*EVENTS, {}])],
    is_by_user=True,
)
TRIM = Http("POST", f"{AGGREGATE}?trim=2")
TRIMMING = replace(
    APPENDING,
    variant="trim",
    prepare=[APPEND, APPEND],
    write=replace(TRIM, key=KEY),
    once=["a#1 2..2"],
    since=[DELETE, APPEND, APPEND],
    refused=[Http("POST", f"{AGGREGATE}?trim=2&expect=7", key=KEY)],
)
EVENT_ROWS = [
    replace(APPENDING, other_write=Http("POST", AGGREGATE, [{"type": "sent"}], KEY)),
    replace(
        APPENDING,
        variant="expect",
        write=Http("POST", f"{AGGREGATE}?expect=1&incarnation=1", EVENTS),
        has_precondition=True,
    ),
    TRIMMING,
    replace(TRIMMING, variant="second trim", prepare=[APPEND, APPEND, TRIM], is_redundant=True),
    replace(
        APPENDING,
        path="route deleteAggregate",
        write=replace(DELETE, key=KEY),
        once=[],
        since=[APPEND],
        refused=[Http("DELETE", f"{AGGREGATE}?expect=7", key=KEY)],
    ),
    replace(
        APPENDING,
        path="route appendAtomically",
        write=atomic("c", expect=0),
        once=["a#1 1..2", "b#1 1..1"],
        refused=[
            atomic("c", expect=7),
            atomic("a", expect=2, incarnation=7),
            atomic("b", delete={}),
        ],
    ),
]

ROOM = "room?id=$name"
CLUB = "club?id=$name"
SAID = {"event": "said", "data": "tea"}
SAY = Http("POST", f"/v1/channels/{ROOM}", SAID)
SAY_IN_LOBBY = Http("POST", "/v1/channels/lobby?id=$name", SAID)
PUBLISH_FRAME = {"t": "publish", "channel": ROOM, **SAID, "idempotency_key": KEY}
BAD_TOKEN = {"t": "token", "token": token(sub="bob", exp=1)}
# The next frame is over the rate limit.
BURST = [{"t": "beat"}] * (2 * FRAMES_BURST)


def batch(*events: str) -> Http:
    body = {"events": [{"channel": ROOM, "event": event} for event in events]}
    return Http("POST", "/v1/channels", body, KEY)


SAYING = Row(
    path="route publishEvent",
    write=replace(SAY, key=KEY),
    observe=[history],
    once=["ann"],
    since=[SAY],
    refused=[replace(SAY, body={"event": "undeclared"}, key=KEY)],
    is_by_user=True,
    records_author=True,
)
CHANNEL_ROWS = [
    replace(SAYING, other_write=replace(SAY, body=SAID | {"data": "coffee"}, key=KEY)),
    replace(
        SAYING,
        variant="no history",
        prepare=[subscribe],
        write=replace(SAY_IN_LOBBY, key=KEY),
        observe=[heard],
        since=[SAY_IN_LOBBY],
        refused=[replace(SAY_IN_LOBBY, body={"event": "undeclared"}, key=KEY)],
    ),
    replace(
        SAYING,
        path="frame Publish",
        write=Frame(PUBLISH_FRAME),
        refused=[
            Frame(PUBLISH_FRAME | {"event": "undeclared"}),
            # After a failed change of token, the event must not go out as the previous user.
            Frame(PUBLISH_FRAME, preceded_by=[BAD_TOKEN]),
            Frame(PUBLISH_FRAME, preceded_by=[{"t": "token"}]),
            Frame(PUBLISH_FRAME, preceded_by=[*BURST, BAD_TOKEN]),
        ],
    ),
    replace(
        SAYING,
        path="frame Publish",
        variant="from a backend",
        write=Frame(PUBLISH_FRAME),
        once=["said"],
        is_by_user=False,
        records_author=False,
    ),
    replace(
        SAYING,
        path="frame Publish",
        variant="as named by an endpoint",
        write=Frame(PUBLISH_FRAME | {"channel": CLUB}, is_opaque=True),
        observe=[partial(history, channel="club")],
        since=[Http("POST", f"/v1/channels/{CLUB}", SAID)],
        refused=[Frame(PUBLISH_FRAME | {"channel": CLUB, "event": "undeclared"}, is_opaque=True)],
        other_users=[BOB],
        outsiders=[],
        cells={credential_expires: "the server cannot read the token, and anyone can publish"},
    ),
    Row(
        path="route publishEvents",
        write=batch("said", "said"),
        observe=[history],
        once=["said", "said"],
        since=[SAY],
        refused=[batch("said", "undeclared")],
    ),
    Row(
        path="route clearChannelHistory",
        prepare=[SAY],
        write=Http("DELETE", "/v1/channels/room/history?id=$name", key=KEY),
        observe=[history],
        once=[],
        since=[SAY],
    ),
    Row(
        path="route disconnectUser",
        prepare=[subscribe],
        write=Http("POST", "/v1/disconnect", {"user": "$name"}, KEY),
        observe=[subscriptions],
        once=[],
        since=[subscribe],
        refused=[Http("POST", "/v1/disconnect", {"user": "$name", "tenant": ""}, KEY)],
    ),
]


def mutation(name: str, **params: object) -> Http:
    return Http("POST", f"/v1/mutations/{name}", {"name": "$name", **params}, KEY)


# A size of 0 matches no row, and one of 100 violates a constraint.
REFUSED_SIZES = [0, 100]
MUTATING = Row(
    path="route mutate",
    write=mutation("add", size=1),
    observe=[notes, history],
    once=["ann", "said"],
    since=[from_bob(replace(mutation("add", size=2), key=None))],
    refused=[mutation("add", size=size) for size in REFUSED_SIZES],
    is_by_user=True,
    records_author=True,
)
MUTATION_ROWS = [
    replace(MUTATING, other_write=mutation("add", size=3)),
    replace(
        MUTATING,
        variant="that gains a parameter",
        write=mutation("strict", size=1),
        once=["ann"],
        refused=[mutation("strict", size=100)],
    ),
    replace(
        MUTATING,
        variant="whose parameter changes type",
        write=mutation("measure", size=1),
        observe=[backend_writes, history],
        once=["ann"],
        since=[SAY],
        refused=[mutation("measure", size="large")],
    ),
    replace(
        MUTATING,
        variant="claim in its topic",
        write=mutation("announce"),
        observe=[team_events],
        once=["acme"],
        since=[Http("POST", "/v1/channels/team?id=$name&tenant=acme", SAID)],
        refused=[mutation("announce", **{"claims.tenant": "globex"})],
        outsiders=[OUTSIDER, Caller("ann without a tenant", token(sub="ann"))],
        records_author=False,
    ),
    replace(
        MUTATING,
        variant="action",
        write=mutation("act"),
        observe=[backend_writes, history],
        since=[SAY],
        refused=[mutation("act", outcome="refuse")],
        private_text="secret",
    ),
    replace(
        MUTATING,
        variant="no history",
        prepare=[subscribe],
        write=mutation("greet", drink="tea"),
        observe=[backend_writes, heard],
        since=[SAY_IN_LOBBY],
        refused=[mutation("greet", drink="tea", outcome="refuse")],
    ),
    replace(
        MUTATING,
        path="tool mutate_NAME",
        write=tool("mutate_add", name="$name", size=1, idempotency_key=KEY),
        refused=[tool("mutate_add", name="$name", size=size) for size in REFUSED_SIZES],
    ),
]

TEA = {"data": "tea"}
BAD_EVENT = {"event": "two\nlines", "data": "tea"}
CLOSE = {"close": True}


def to_holds(body: object, query: str = "", key: str | None = KEY) -> Http:
    return Http("POST", f"/v1/holds/$name{query}", body, key)


SEND_TO_HOLDS = to_holds(TEA, key=None)
ITEM = {"channel": "$name", "id": KEY, "formats": {"http-stream": {"content": "data: tea\n\n"}}}
NO_CREDENTIAL = "the GRIP listener does not authenticate its requests"

SENDING_TO_HOLDS = Row(
    path="route publishToHolds",
    prepare=[note_hold_position],
    write=replace(SEND_TO_HOLDS, key=KEY),
    observe=[hold_replay],
    once=["tea"],
    since=[SEND_TO_HOLDS],
    refused=[Http("POST", "/v1/holds/$name?also=", {"data": "tea"}, KEY)],
)
HOLD_ROWS = [
    replace(
        SENDING_TO_HOLDS,
        other_write=replace(SEND_TO_HOLDS, body={"event": "served", "data": "tea"}, key=KEY),
    ),
    replace(
        SENDING_TO_HOLDS,
        variant="batch",
        write=to_holds([TEA, TEA]),
        once=["tea", "tea"],
        refused=[
            to_holds([TEA, BAD_EVENT]),
            to_holds([TEA, CLOSE]),
            to_holds([TEA] * 1025),
            to_holds([TEA], "?also=other"),
            to_holds([TEA], "?producer=first"),
        ],
        other_write=to_holds([TEA, TEA, TEA]),
    ),
    replace(
        SENDING_TO_HOLDS,
        path="grip /publish",
        write=Http("POST", "/publish", {"items": [ITEM]}, listener="grip"),
        refused=[Http("POST", "/publish", {"items": [ITEM, {"channel": "x"}]}, listener="grip")],
        outsiders=[],
        cells={user_changes: NO_CREDENTIAL, credential_expires: NO_CREDENTIAL},
    ),
    Row(
        path="route endHolds",
        prepare=[hold],
        # Here, any text is accepted as a key.
        write=Http("DELETE", "/v1/holds/$name", key=f"end {KEY}"),
        observe=[holds],
        once=[],
        since=[hold],
    ),
]

# A stream waits while all other rows of its column run.
CREATE_STREAM = Http("PUT", "/v1/holds/$name", {"idle_ms": 600_000})
PRODUCE = to_holds(TEA, "?producer=first", key=None)
REPEAT_IS_ACCEPTED = another_user_changes_nothing(is_accepted=True)

STREAMING = Row(
    path="route publishToHolds",
    variant="finite",
    prepare=[CREATE_STREAM],
    write=to_holds(TEA),
    observe=[finite_stream],
    once=["tea", "open"],
    since=[SEND_TO_HOLDS],
    refused=[to_holds(BAD_EVENT)],
)
CLOSING = replace(
    STREAMING,
    variant="finite close",
    prepare=[CREATE_STREAM, PRODUCE],
    write=to_holds(CLOSE, key=None),
    once=["tea", "closed"],
    is_final=True,
    since=[PRODUCE, to_holds({"fail": True})],
    refused=[to_holds(CLOSE | BAD_EVENT), to_holds(CLOSE, "?producer=second")],
    cells={user_changes: REPEAT_IS_ACCEPTED},
)
FINITE_STREAM_ROWS = [
    Row(
        path="route createFiniteStream",
        write=CREATE_STREAM,
        observe=[finite_stream],
        once=["open"],
        since=[to_holds([TEA, CLOSE])],
        refused=[replace(CREATE_STREAM, body={"idle_ms": "soon"})],
        cells={user_changes: REPEAT_IS_ACCEPTED},
    ),
    replace(STREAMING, other_write=to_holds({"data": "coffee"})),
    replace(
        STREAMING,
        variant="finite batch",
        prepare=[CREATE_STREAM, PRODUCE],
        write=to_holds([{"data": "milk"}, {"data": "sugar"}], "?producer=first"),
        once=["tea", "milk", "sugar", "open"],
        since=[PRODUCE],
        refused=[
            to_holds([TEA, BAD_EVENT], "?producer=first"),
            to_holds([TEA, CLOSE, TEA], "?producer=first"),
            to_holds([TEA], "?producer=second"),
            to_holds([TEA]),
        ],
    ),
    CLOSING,
    replace(
        CLOSING,
        variant="finite close after a last event",
        write=to_holds([{"data": "milk"}, CLOSE | {"data": "sugar"}], "?producer=first"),
        once=["tea", "milk", "sugar", "closed"],
        cells={user_changes: another_user_changes_nothing(is_accepted=False)},
    ),
    replace(
        CLOSING,
        variant="finite fail",
        write=to_holds({"fail": True}, key=None),
        once=["tea", "failed"],
        since=[PRODUCE, to_holds(CLOSE)],
    ),
    replace(
        CLOSING,
        path="route endHolds",
        variant="finite",
        write=Http("DELETE", "/v1/holds/$name"),
        refused=[],
    ),
]


def held_message(kind: str, path: str) -> Row:
    message = HeldMessage(path, is_binary=kind == "Binary")
    unacknowledged = "a message has no acknowledgement or key, and ends with its one connection"
    return Row(
        path=f"held {kind}",
        write=message,
        observe=[backend_writes],
        once=["ann"],
        since=[from_bob(message)],
        refused=[replace(message, outcome="refuse")],
        is_by_user=True,
        records_author=True,
        outsiders=[],
        cells={
            response_is_lost: backend_response_is_lost(replace(message, outcome="hang-up")),
            credential_expires: "the backend checks it, and receives it with every message",
            second_worker_runs: unacknowledged,
            second_node_runs: unacknowledged,
            server_restarts: unacknowledged,
            schema_changes: "no declaration or table of the server's takes part",
        },
    )


HELD_SOCKET_ROWS = [
    held_message("Binary", "/over-http/$name"),
    held_message("Text", "/websocket/$name"),
]

TRIGGERED = {"name": "said", "channel": CHANNEL, "data": "tea"}
CACHED = TRIGGERED | {"channel": CACHE_CHANNEL}
TOO_LARGE = "x" * 20_000
INVALID_CHANGES = [{"name": "pusher:ping"}, {"channel": "a b"}, {"data": TOO_LARGE}]
EMIT = Http("POST", f"/v1/pusher/shop/{CHANNEL}", SAID, KEY)
NO_KEY = "a client event has no acknowledgement or key, and ends with its one connection"

TRIGGERING = Row(
    path="route pusherTrigger",
    prepare=[join],
    write=Signed("events", TRIGGERED, KEY),
    observe=[received],
    once=["shop"],
    since=[Signed("events", TRIGGERED)],
    refused=[
        *(Signed("events", TRIGGERED | change, KEY) for change in INVALID_CHANGES),
        Signed("events", {"name": "said", "channels": [CHANNEL, "a b"], "data": "tea"}, KEY),
    ],
    other_write=Signed("events", TRIGGERED | {"data": "coffee"}, KEY),
    cells={server_restarts: members_join_again},
)
CACHING = Row(
    path="route pusherTrigger",
    variant="cache",
    write=Signed("events", CACHED, KEY),
    observe=[cached],
    once=["shop tea"],
    since=[Signed("events", CACHED | {"data": "milk"})],
    refused=[Signed("events", CACHED | {"data": TOO_LARGE}, KEY)],
)
TERMINATING = Row(
    path="route pusherTerminate",
    prepare=[partial(sign_in, signers=[SHOP])],
    write=Signed("users/$name/terminate_connections", {}, KEY),
    observe=[signed_in],
    once=[],
    since=[sign_in],
)
PUSHER_ROWS = [
    TRIGGERING,
    CACHING,
    replace(
        TRIGGERING,
        path="route pusherTriggerBatch",
        write=Signed("batch_events", {"batch": [TRIGGERED] * 2}, KEY),
        once=["shop", "shop"],
        refused=[
            Signed("batch_events", {"batch": [TRIGGERED, TRIGGERED | change]}, KEY)
            for change in INVALID_CHANGES
        ]
        + [Signed("batch_events", {"batch": [TRIGGERED] * 11}, KEY)],
        other_write=Signed("batch_events", {"batch": [TRIGGERED] * 3}, KEY),
    ),
    replace(
        TRIGGERING,
        path="route publishPusherEvent",
        write=EMIT,
        refused=[
            replace(EMIT, body=SAID | change)
            for change in [{"event": "pusher:ping"}, {"data": TOO_LARGE}]
        ],
        other_write=replace(EMIT, body=SAID | {"data": "coffee"}),
    ),
    TERMINATING,
    replace(
        TERMINATING,
        variant="without its prefix",
        write=Signed("/users/$name/terminate_connections", {}, KEY),
    ),
    replace(
        TRIGGERING,
        path="pusher Event",
        write=ClientEvent(),
        once=["ann"],
        refused=[
            ClientEvent(event="said"),
            ClientEvent(data=TOO_LARGE),
            ClientEvent(joined="presence-elsewhere"),
        ],
        records_author=True,
        cells={
            response_is_lost: NO_KEY,
            second_worker_runs: NO_KEY,
            server_restarts: NO_KEY,
            schema_changes: arrives_once,
            second_node_runs: arrives_once,
        },
    ),
]

ROWS = [
    *DOCUMENT_ROWS,
    *MARK_ROWS,
    *MCP_ROWS,
    *MAILBOX_ROWS,
    *EVENT_ROWS,
    *CHANNEL_ROWS,
    *MUTATION_ROWS,
    *HOLD_ROWS,
    *FINITE_STREAM_ROWS,
    *HELD_SOCKET_ROWS,
    *PUSHER_ROWS,
]
