"""A tenant with more rows than a trace lists does not pay for the writes of the others."""

import pytest
from live import Client, only
from query_cases import Case, declare
from read_counts import assert_no_repairs, counters, reads
from recorder import Page
from test_recordings import settle, start
from test_tenants import numbers

LARGE_READ_SET = "large read set"
# Shop 1 has the orders up to 6,000, and shop 2 the next 100. Each order has one item.
SCHEMA = f"""
create table shops (id integer primary key, org_id integer);
create table orders (id integer primary key, shop_id integer, total integer, unused integer);
create table items (order_id integer, line integer, status text, primary key (order_id, line));
insert into shops values (1, 1), (2, 2);
{numbers(6100)} insert into orders select k, 1 + (k - 1) / 6000, 1, 0 from n;
insert into items select id, 1, 'open' from orders
"""
JOINED = "from orders o join items i on i.order_id = o.id where o.shop_id = :id"
STATEMENTS = [
    "select count(*) as n, sum(total) as total from orders where shop_id = :id",
    "select total, count(*) as n from orders where shop_id = :id group by total order by 1",
    "select sum(o.total) as total from shops s join orders o on o.shop_id = s.id "
    "where s.org_id = :id",
    f"select count(*) as n, sum(o.total) as total {JOINED}",
    f"select i.status, count(*) as n {JOINED} group by i.status order by 1",
]
FOREIGN = [
    "update orders set unused = 1 where id = {0}",
    "update orders set total = 2 where id = {0}",
    "insert into orders values ({0}0, 2, 1, 0)",
    "insert into items values ({0}, 2, 'open')",
    "update items set status = 'sent' where order_id = {0}",
    "delete from items where order_id = {0}",
    "delete from orders where id = {0}",
]
OWN = [
    "delete from orders where id = 6000",
    "update orders set shop_id = 1 where id = 6100",
    "delete from items where order_id = 6100",
    "update orders set id = 9000 where id = 1",
    "insert into items values (9000, 1, 'sent')",
    "update orders set shop_id = 2 where id = 9000",
    "update shops set org_id = 1 where id = 2",
    "delete from orders where id = 6099",
]


def follow(app, cases):
    """Returns a function that commits a write, and compares each result with the database's."""
    app.start(declare(cases))
    client = Client(app, *(case.target(number) for number, case in enumerate(cases)))
    client.settle()

    def write(sql, is_compared=True):
        app.sql(sql)
        results = client.settle()
        assert not is_compared or results == [case.expected(app) for case in cases], sql

    return write


def test_only_its_own_writes_cause_reads(app):
    app.sql(SCHEMA)
    write = follow(app, [Case(sql, {"id": 1}) for sql in STATEMENTS])
    assert counters(app)["overflows"] >= len(STATEMENTS)
    before = reads(app)
    foreign = [sql.format(order) for order in range(6001, 6017) for sql in FOREIGN]
    for sql in foreign:
        write(sql, is_compared=False)
    assert reads(app) - before <= 0.01 * len(foreign) * len(STATEMENTS)
    for sql in OWN:
        write(sql)
    assert_no_repairs(app)


def test_a_listing_continues_in_the_order_of_the_database(app):
    """Keys of two texts have 10,347 rows on a page. Upper and lower case alternate in them."""
    collation = '"en-x-icu"' if app.is_postgres else "nocase"
    app.sql(f"""
        create table tags (
            owner text not null, name text collate {collation} not null, org_id integer,
            primary key (owner, name));
        {numbers(11000)} insert into tags
        select 'ann', substr('aB', 1 + k % 2, 1) || k, 1 from n""")
    write = follow(app, [Case("select count(*) as n from tags where org_id = :id", {"id": 1})])
    for name in ["a10", "a9998", "B1", "B9999"]:
        write(f"delete from tags where name = '{name}'")
    assert_no_repairs(app)


@pytest.mark.parametrize(
    ("key_type", "key_len", "cause"),
    [
        ("text", 400, "exceeded `limits.queries.result_bytes`"),
        ("citext", 1, "the type of its primary key"),
    ],
)
@only("postgres")
def test_keys_that_cannot_be_listed_are_reported_with_the_fix(app, key_type, key_len, cause):
    app.sql(f"""create extension citext;
        create table logs (id {key_type} primary key, org_id integer);
        {numbers(21000)} insert into logs select k || repeat('x', {key_len}), 1 from n""")
    app.env["TIDINGS_LIMITS_QUERIES_RESULT_BYTES"] = "1000000"
    app.expected_warnings.append(LARGE_READ_SET)
    write = follow(app, [Case("select count(*) as n from logs where org_id = :id", {"id": 1})])
    write("delete from logs where id like '9999x%'")
    [line] = [line for line in app.log().splitlines() if LARGE_READ_SET in line]
    assert cause in line and "REPLICA IDENTITY FULL;" in line
    assert_no_repairs(app)


def test_a_page_is_not_signalled_by_the_writes_of_others(app):
    app.sql(SCHEMA)
    recorder = start(app)
    statement = recorder.statement(f"select count(*) {JOINED}".replace(":id", "?"), 1)
    first = Page(app, recorder.record(statement))
    settle(recorder)
    # Each false positive of the filter can signal one page.
    signalled = 0
    for order in range(6001, 6007):
        recording_id = recorder.post()
        app.sql(f"update orders set total = 2 where id = {order}")
        app.sql(f"delete from items where order_id = {order}")
        recorder.put(recording_id, statement)
        page = Page(app, recording_id)
        settle(recorder)
        signalled += bool(page.reasons())
    assert signalled <= 2
    app.sql("delete from items where order_id = 6000")
    assert (first.last_reason(), page.last_reason()) == ("changed", "changed")
