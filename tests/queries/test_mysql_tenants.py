"""On MySQL and MariaDB, one tenant's writes and their cascades cost the other tenants nothing."""

from live import only
from mysql_server import FLAVORS
from read_counts import reads
from test_mysql import log_in
from test_mysql_statements import Site

pytestmark = only(*FLAVORS)

FOLLOWS = "on delete cascade on update cascade"
SHOPS = f"""
create table shops (id int primary key, slug varchar(9) unique, region int);
create table orders (id int primary key, shop int,
    foreign key (shop) references shops (id) {FOLLOWS});
create table items (id int primary key, purchase int,
    foreign key (purchase) references orders (id) {FOLLOWS});
create table ads (id int primary key, shop int,
    foreign key (shop) references shops (id) on delete set null on update set null);
create table links (id int primary key, slug varchar(20),
    foreign key (slug) references shops (slug) {FOLLOWS});
create table shelves (shop int, id int, primary key (shop, id),
    foreign key (shop) references shops (id) {FOLLOWS});
create table boxes (id int primary key, shop int, shelf int, parent int, unique (shop, id),
    foreign key (shop, shelf) references shelves (shop, id) {FOLLOWS},
    foreign key (shop, parent) references boxes (shop, id) on delete cascade);
insert into shops values (1, 'one', 1), (2, 'two', 1), (3, 'three', 2), (4, 'four', 3);
insert into orders select id, id from shops;
insert into items select id, id from shops;
insert into ads select id, id from shops;
insert into links select id, replace(upper(slug), 'E', 'É') from shops;
insert into shelves select id, 1 from shops;
insert into boxes select id, id, 1, null from shops;
insert into boxes values (11, 1, null, 1), (13, 3, null, 3);
"""
BY_SHOP = [
    *(("select id from orders where shop = ?", shop) for shop in [3, 4, 40]),
    *(("select count(*) from ads where shop = ?", shop) for shop in [3, 4]),
    *(("select slug from links where slug = ?", slug) for slug in ["Three", "four", "FORTY"]),
    *(("select id from boxes where shop = ? order by id limit 1", shop) for shop in [3, 40]),
    ("select id from boxes where shop = ? and parent = ?", 3, 3),
    ("select o.shop from shops s join orders o on o.shop = s.id where s.region = ?", 3),
]
BY_OTHER_COLUMNS = [
    ("select id from items where purchase = ?", 3),
    ("select shop from orders where id = ?", 4),
    ("select id from ads where shop is null order by id",),
    ("select id from boxes where parent = ?", 3),
]
# Versions 1, 4 and 7, which MariaDB stores in different orders, and one that ends in zeros.
UUIDS = [
    "123e4567-e89b-12d3-a456-426655440001",
    "0b8f6e1c-1111-4222-8333-0000000000aa",
    "0190f6e1-1111-7222-8333-0000000000bb",
    "0b8f6e1c-1111-4222-8333-000000000000",
]
OTHER_UUID = "0b8f6e1c-1111-4222-8333-0000000000cc"


def assert_no_reads(site, script):
    """No write may precede it, since a read that overlaps one is repeated later."""
    site.wait_for_results()
    count_before = reads(site.app)
    assert count_before >= len(site.views)
    site.app.sql(script)
    site.wait_for_results()
    assert reads(site.app) == count_before


def test_a_cascade_reads_only_the_results_that_can_have_its_key(app):
    # MariaDB hides the actions of foreign keys from this user.
    log_in(app)
    app.sql(SHOPS)
    site = Site(app)
    for statement in BY_SHOP:
        assert site.show(*statement) == [], statement
    move = "update shops set id = {0}0, slug = '{1}' where id = {0}"
    assert_no_reads(site, f"delete from shops where id = 1; {move.format(2, 'twenty')}")
    for statement in BY_OTHER_COLUMNS:
        site.show(*statement)
    site.check(["delete from shops where id = 3", move.format(4, "forty")])


def test_a_tenant_has_an_integer_a_uuid_or_a_text_as_its_key(app):
    uuid = "uuid" if app.mysql.flavor == "mariadb" else "char(36)"
    kinds = [("int", [1], 2), (uuid, UUIDS, OTHER_UUID), ("varchar(9)", ["ann"], "bob")]
    statements, own_writes, other_writes = [], "", ""
    for number, (column, keys, other) in enumerate(kinds):
        tenants, notes = f"tenants{number}", f"notes{number}"
        app.sql(f"""create table {tenants} (id {column} primary key, plan int default 1);
            create table {notes} (id serial primary key, tenant {column}, title text,
                foreign key (tenant) references {tenants} (id) on delete cascade)""")
        for key in keys:
            app.sql(f"insert into {tenants} (id) values ('{key}')")
            statements.append((f"select id from {notes} where tenant = ?", str(key).upper()))
            own_writes += f"insert into {notes} (tenant) values ('{key}');"
        joined = f"select n.id from {tenants} t join {notes} n on n.tenant = t.id where plan = ?"
        statements.append((f"{joined} order by n.id", 1))
        other_writes += f"""insert into {tenants} values ('{other}', 2);
            insert into {notes} (tenant) values ('{other}'), ('{other}');
            update {notes} set title = 'a'; delete from {notes} limit 1;
            delete from {tenants} where id = '{other}';"""
    site = Site(app)
    for statement in statements:
        assert site.show(*statement) == [], statement
    assert_no_reads(site, other_writes)
    site.check([own_writes, "delete from tenants0; delete from tenants1; delete from tenants2"])
