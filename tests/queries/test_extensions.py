"""What PostGIS and pgvector leave in the catalog, reproduced with built-in functions."""

import uuid

from live import only
from test_handles import page
from test_row_security import start

# `near` is like `ST_DWithin`, `collect` like `ST_Collect`, and `<+>` like the L1 distance.
SCHEMA = """
create role {role};
create table places (id int primary key, name text);
grant select on places to {role};
create extension pg_trgm;
create function index_support(internal) returns internal language internal as 'textlike_support';
create function near(text, text default 'b%') returns bool language internal immutable strict
    support index_support as 'textlike';
create function step(internal, int) returns internal language internal as 'array_agg_transfn';
create function finish(internal, int) returns int[] language internal as 'array_agg_finalfn';
create aggregate collect(int) (sfunc = step, stype = internal, finalfunc = finish, finalfunc_extra);
alter extension pg_trgm add function step;
alter extension pg_trgm add function finish;
create operator <+> (leftarg = int, rightarg = int, function = int4mi);
"""
STATEMENTS = [
    "select id from places where near(name) order by id",
    "select collect(id order by id) as ids from places",
    "select id from places order by 5 <+> id limit 1",
]


@only("postgres")
def test_only_the_functions_that_a_query_runs_are_judged(app):
    role = f"user_{uuid.uuid4().hex}"
    app.sql(SCHEMA.format(role=role))
    backend = start(app)
    pages = [
        (sql, page(app, backend.live(sql, **options), sub="ann"))
        for sql in STATEMENTS
        for options in [{}, {"role": role}]
    ]
    app.sql("insert into places values (1, 'berlin'), (2, 'paris')")
    for sql, client in pages:
        assert client.settle() == [app.select(sql)]
    detail = backend.post("select set_limit(0.5)").json()["error"]["detail"]
    assert "`set_limit()` can change without a write" in detail
