"""Customers, each with an email address that is unique within the tenant.

    acme/customers/7    all personal data of the customer
    acme/emails/HASH    a reservation, which exists while a customer has that address

Both change only in one atomic append, which expects the customer's version. So the reservation
that a customer's events name last always belongs to that customer.
"""

import hmac
import os
from collections.abc import Iterator
from contextlib import contextmanager

from psycopg import Connection
from tidings import AggregateDeleted, Append, Delete, Event, EventLog, NotFound, VersionConflict


class EmailTaken(Exception):
    """Another customer of the tenant has the address."""


def reservation_of(tenant: str, email: str) -> str:
    # A name stays in the log after a delete, so it must not reveal the address.
    key = os.environ["ORDERS_EMAIL_KEY"].encode()
    digest = hmac.digest(key, f"{tenant}/{email.strip().lower()}".encode(), "sha256")
    return f"{tenant}/emails/{digest.hex()}"


def register(log: EventLog, tenant: str, customer_id: str, name: str, email: str) -> None:
    reservation = reservation_of(tenant, email)
    registered = Event("registered", {"name": name, "email": email, "reservation": reservation})
    writes = [
        Append(f"{tenant}/customers/{customer_id}", [registered], expect=0),
        Append(reservation, [Event("reserved", {"customer": customer_id})], expect=0),
    ]
    with reporting_taken(reservation):
        log.append_atomically(writes, idempotency_key=f"register-{customer_id}")


def change_email(log: EventLog, tenant: str, customer_id: str, email: str) -> None:
    customer = f"{tenant}/customers/{customer_id}"
    version, old = load(log, customer)
    new = reservation_of(tenant, email)
    changed = Event("email-changed", {"email": email, "reservation": new})
    writes: list[Append | Delete] = [Append(customer, [changed], expect=version)]
    if new != old:
        writes.append(Append(new, [Event("reserved", {"customer": customer_id})], expect=0))
        writes.append(Delete(old, recreate=True))
    with reporting_taken(new):
        log.append_atomically(writes)


def erase(db: Connection, log: EventLog, tenant: str, customer_id: str) -> None:
    """It is safe to repeat. An unknown customer raises `NotFound`, and is not recorded."""
    customer = f"{tenant}/customers/{customer_id}"
    try:
        version, reservation = load(log, customer)
    except AggregateDeleted:
        return
    db.execute("insert into erasures values (%s, %s) on conflict do nothing", [tenant, customer_id])
    log.append_atomically([Delete(customer, expect=version), Delete(reservation, recreate=True)])


def repeat_erasures(db: Connection, log: EventLog) -> None:
    for tenant, customer_id in db.execute("select tenant, id from erasures").fetchall():
        customer = f"{tenant}/customers/{customer_id}"
        try:
            erase(db, log, tenant, customer_id)
        except NotFound, LookupError:
            # The customer registered after the backup. Only a deleted aggregate stops a delayed
            # registration, and only an existing one can be deleted.
            log.append(customer, [Event("erased")])
            log.delete(customer)


def load(log: EventLog, customer: str) -> tuple[int, str]:
    """Returns the customer's version and reservation."""
    batches = list(log.read(customer))
    for event in reversed([event for batch in batches for event in batch.events]):
        if event.type in ("registered", "email-changed"):
            return batches[-1].version, event.data["reservation"]
    raise LookupError(f"{customer} has not registered")


@contextmanager
def reporting_taken(reservation: str) -> Iterator[None]:
    """Raises `EmailTaken` if the reservation alone has caused a conflict."""
    try:
        yield
    except VersionConflict as error:
        if [conflict.name for conflict in error.conflicts] == [reservation]:
            raise EmailTaken("another customer has this email address") from None
        raise
