"""The columns of the contract: what a row says about its write, and one check for each situation.

A check is a generator. At its `yield`, the column's event happens once for all rows, so that they
share one restart.
"""

import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field

from effects import Case, Observer
from live import token
from nodes import Caller, Node
from waiting import wait_for
from writes import Exchange, Reply, Write

Check = Iterator[None]
Step = Write | Callable[[Case], object]

# The server accepts a JWT for this long after its `exp`.
LEEWAY_S = 30
ANN = Caller("ann", token(sub="ann", tenant="acme"))
BOB = Caller("bob", token(sub="bob", tenant="acme"))
OTHER_USERS = (BOB, Caller("ann", token(sub="ann", tenant="globex")))
# Ann again, in an organisation that the server does not know to be a tenant.
ANN_ELSEWHERE = Caller("ann", token(sub="ann", tenant="acme", org="initech"))
OUTSIDER = Caller("nobody", token(tenant="acme"))
# A client repeats a write after these errors.
TEMPORARY = ['"idempotency-key-in-progress"', '"busy"']


@dataclass(kw_only=True)
class Row:
    """One write. The README describes the members."""

    path: str
    variant: str = ""
    prepare: Sequence[Step] = ()
    write: Write
    observe: Sequence[Observer]
    once: list[str]
    since: Sequence[Step]
    refused: Sequence[Write] = ()
    other_users: Sequence[Caller] = OTHER_USERS
    outsiders: Sequence[Caller] = (OUTSIDER,)
    other_write: Write | None = None
    private_text: str | None = None
    is_redundant: bool = False
    is_final: bool = False
    has_precondition: bool = False
    is_by_user: bool = False
    records_author: bool = False
    cells: dict[Situation, str | Situation] = field(default_factory=dict)

    def state(self, case: Case) -> list[str]:
        return [entry for observer in self.observe for entry in observer(case)]

    def first_caller(self, case: Case) -> Caller:
        return ANN if self.is_by_user else case.node.tokens["ann"]


Situation = Callable[[Row, Case], Check]


def response_is_lost(row: Row, case: Case) -> Check:
    run(row.prepare, case)
    with closing(row.write.begin(case.node, case.name, row.first_caller(case))) as exchange:
        exchange.send()
    yield
    retry(row, case, case.node)
    assert_one_effect(row, case)
    if row.other_write:
        before = row.state(case)
        reply = send(row.other_write, case, row.first_caller(case))
        assert reply.is_ok == (row.state(case) != before), "another write was taken for a retry"


def user_changes(row: Row, case: Case) -> Check:
    first = write_once(row, case)
    yield
    if row.private_text:
        assert row.private_text in first.text
        assert row.private_text not in send(row.write, case, ANN_ELSEWHERE).text
    for other in row.other_users if row.is_by_user else [case.node.tokens["bob"]]:
        before = create_more(row, case)
        if row.has_precondition:
            assert_refused(row, case, row.write, other)
            continue
        reply = send(row.write, case, other)
        assert reply.is_ok, reply.text
        after = row.state(case)
        assert after != before, f"{other.name} got the first caller's response"
        if row.records_author:
            assert other.name in Counter(after) - Counter(before), after
    for outsider in row.outsiders:
        assert_refused(row, case, row.write, outsider)


def credential_expires(row: Row, case: Case) -> Check:
    """A JWT expires, or a capability token is revoked, after the server has accepted it."""
    run(row.prepare, case)
    before = row.state(case)
    expiring_jwt = token(sub="ann", tenant="acme", exp=time.time() - LEEWAY_S + 1)
    caller = Caller("ann", expiring_jwt) if row.is_by_user else case.node.tokens["temporary"]
    exchange = row.write.begin(case.node, case.name, caller)
    yield
    # `whoami` would take a revoked token for an opaque one, which a channel's endpoint may accept.
    probe = f"/v1/events/shop/{case.name}"
    wait_for(lambda: case.node.http.get(probe, headers=caller.headers).status_code == 401)
    assert not finish(exchange).is_ok, "the write was accepted"
    assert row.state(case) == before
    reply = send(row.write, case, row.first_caller(case))
    assert reply.is_ok, reply.text
    assert row.state(case) == row.once


def second_worker_runs(row: Row, case: Case) -> Check:
    """Two workers send the write at once; in a cluster, to different nodes."""
    run(row.prepare, case)
    yield
    nodes = [case.nodes[0], case.nodes[-1]]
    exchanges = [row.write.begin(node, case.name, row.first_caller(case)) for node in nodes]
    for exchange in exchanges:
        case.resources.callback(exchange.close)
        exchange.send()
    replies = [exchange.receive() for exchange in exchanges]
    assert any(reply.is_ok for reply in replies), replies
    assert_one_effect(row, case)


def second_node_runs(row: Row, case: Case) -> Check:
    return second_worker_runs(row, case)


def server_restarts(row: Row, case: Case) -> Check:
    write_once(row, case)
    yield
    assert_one_effect(row, case)


def schema_changes(row: Row, case: Case) -> Check:
    return server_restarts(row, case)


def write_is_refused(row: Row, case: Case) -> Check:
    run(row.prepare, case)
    yield
    for write in row.refused:
        assert_refused(row, case, write, row.first_caller(case))
    for outsider in row.outsiders:
        assert_refused(row, case, row.write, outsider)


def backend_response_is_lost(lost: Write) -> Situation:
    """For a write that the server passes on: it must not repeat it, and must tell the client."""

    def check(row: Row, case: Case) -> Check:
        yield
        assert not send(lost, case, row.first_caller(case)).is_ok, "it was delivered twice"
        assert row.state(case) == row.once

    return check


def members_join_again(row: Row, case: Case) -> Check:
    """A restart, for a row whose `prepare` opens the Pusher sockets that observe it."""
    write_once(row, case)
    yield
    case.pusher_sockets = []
    run(row.prepare, case)
    assert_one_effect(row, case)


def arrives_once(row: Row, case: Case) -> Check:
    """For a write without a key or a response. It begins on the last node before the event."""
    run(row.prepare, case)
    exchange = row.write.begin(case.nodes[-1], case.name, row.first_caller(case))
    yield
    reply = finish(exchange)
    assert reply.is_ok, reply.text
    wait_for(lambda: row.state(case))
    assert row.state(case) == row.once


def another_user_changes_nothing(is_accepted: bool) -> Situation:
    """For a write that can happen only once, whichever user sends it."""

    def check(row: Row, case: Case) -> Check:
        write_once(row, case)
        yield
        before = create_more(row, case)
        reply = send(row.write, case, case.node.tokens["bob"])
        assert reply.is_ok == is_accepted, reply.text
        assert row.state(case) == before
        for outsider in row.outsiders:
            assert_refused(row, case, row.write, outsider)

    return check


def write_once(row: Row, case: Case) -> Reply:
    run(row.prepare, case)
    assert (row.state(case) == row.once) == row.is_redundant, "`prepare` does not suit the write"
    reply = send(row.write, case, row.first_caller(case))
    assert reply.is_ok, reply.text
    assert row.state(case) == row.once
    return reply


def assert_one_effect(row: Row, case: Case) -> None:
    """The write has had one effect, and a retry on any node leaves later data alone."""
    assert row.state(case) == row.once
    before = create_more(row, case)
    for node in case.nodes:
        retry(row, case, node)
        assert row.state(case) == before, "the retry had an effect"


def assert_refused(row: Row, case: Case, write: Write, caller: Caller) -> None:
    before = row.state(case)
    assert not send(write, case, caller).is_ok, f"{write} was accepted from {caller.name}"
    assert row.state(case) == before, f"{write} was refused, but had an effect"


def retry(row: Row, case: Case, node: Node) -> None:
    """A failed precondition is a correct response to a retry, but a key must report the success."""
    reply = send(row.write, case, row.first_caller(case), node)
    assert reply.is_ok or row.has_precondition, reply.text


def create_more(row: Row, case: Case) -> list[str]:
    before = row.state(case)
    if row.is_final:
        for write in row.since:
            assert not callable(write), "a final write is followed only by writes that must fail"
            assert_refused(row, case, write, case.node.tokens["admin"])
        return before
    run(row.since, case)
    after = row.state(case)
    assert after != before, "`since` has changed nothing"
    return after


def run(steps: Sequence[Step], case: Case) -> None:
    for step in steps:
        if callable(step):
            step(case)
        else:
            reply = send(step, case, case.node.tokens["admin"])
            assert reply.is_ok, reply.text


def from_bob(write: Write) -> Step:
    """A step that needs a user. Other writes in `prepare` and `since` come from a backend."""
    return lambda case: send(write, case, BOB)


def send(write: Write, case: Case, caller: Caller, node: Node | None = None) -> Reply:
    def attempt() -> Reply | None:
        reply = finish(write.begin(node or case.node, case.name, caller))
        return None if any(code in reply.text for code in TEMPORARY) else reply

    return wait_for(attempt)


def finish(exchange: Exchange) -> Reply:
    with closing(exchange):
        exchange.send()
        return exchange.receive()
