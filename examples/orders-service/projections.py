"""What each event does to the read models. The tenant always comes from the aggregate's name."""

from collections.abc import Callable
from dataclasses import dataclass

from psycopg import Connection
from tidings import Event

EVENTS_WITHOUT_REVENUE = {"placed", "shipped", "cancelled"}


@dataclass(frozen=True)
class Projection:
    """Keeps the table `name` current. With `remove`, the table has only existing aggregates."""

    name: str
    scope: str
    apply: Callable[[Connection, str, Event], None]
    remove: Callable[[Connection, str], None] | None = None


def apply_revenue_v1(db: Connection, name: str, event: Event) -> None:
    tenant = name.split("/")[0]
    if event.type == "paid":
        db.execute(
            """insert into revenue_v1 values (%s, %s)
            on conflict (tenant) do update set euros = revenue_v1.euros + excluded.euros""",
            [tenant, integer(event.data["amount"])],
        )
    elif event.type not in EVENTS_WITHOUT_REVENUE:
        raise ValueError(f"unknown event type {event.type}")


def upcast(event: Event) -> Event:
    """Converts an event of any release to its newest shape."""
    if event.type == "paid":
        return Event("paid.v2", {"cents": 100 * integer(event.data["amount"]), "currency": "EUR"})
    return event


def apply_revenue_v2(db: Connection, name: str, event: Event) -> None:
    tenant = name.split("/")[0]
    event = upcast(event)
    if event.type == "paid.v2":
        db.execute(
            """insert into revenue_v2 values (%s, %s, %s) on conflict (tenant, currency)
            do update set cents = revenue_v2.cents + excluded.cents""",
            [tenant, text(event.data["currency"]), integer(event.data["cents"])],
        )
    elif event.type not in EVENTS_WITHOUT_REVENUE:
        raise ValueError(f"unknown event type {event.type}")


def apply_customer(db: Connection, name: str, event: Event) -> None:
    tenant, _, customer_id = name.split("/")
    if event.type == "registered":
        db.execute(
            "insert into customers values (%s, %s, %s, %s)",
            [tenant, customer_id, text(event.data["name"]), text(event.data["email"])],
        )
    elif event.type == "email-changed":
        db.execute(
            "update customers set email = %s where tenant = %s and id = %s",
            [text(event.data["email"]), tenant, customer_id],
        )
    else:
        raise ValueError(f"unknown event type {event.type}")


def remove_customer(db: Connection, name: str) -> None:
    tenant, _, customer_id = name.split("/")
    db.execute("delete from customers where tenant = %s and id = %s", [tenant, customer_id])


def integer(value: object) -> int:
    if type(value) is not int:
        raise TypeError(f"expected an integer, found {type(value).__name__}")
    return value


def text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"expected a string, found {type(value).__name__}")
    return value


PROJECTIONS = [
    Projection("revenue_v1", "*/orders;op=write", apply_revenue_v1),
    Projection("revenue_v2", "*/orders;op=write", apply_revenue_v2),
    Projection("customers", "*/customers;op=write,delete", apply_customer, remove_customer),
]
