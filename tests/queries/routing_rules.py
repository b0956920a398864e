"""For each routing rule, a query with writes that it must ignore and writes that it must follow."""

from dataclasses import dataclass

# Each rule has its own copy of the tables that it names, and subscribes with `team=1`.
TABLES = {
    "tasks": """
        create table tasks (
            id integer primary key, team integer, label integer, score integer, unused integer);
        insert into tasks values (1, 1, 1, 10, 0), (2, 1, 2, 20, 0), (3, 1, 7, 30, 0),
            (4, 1, null, 40, 0), (9, 2, 9, 90, 0)""",
    "labels": """
        create table labels (id integer primary key, name text, unused integer);
        insert into labels values (1, 'a', 0), (2, 'b', 0), (9, 'z', 0)""",
    "notes": """
        create table notes (id integer primary key, task integer, votes integer, unused integer);
        insert into notes values (1, 1, 1, 0), (2, 1, 2, 0), (3, 3, 3, 0), (9, 9, 9, 0)""",
}


@dataclass
class Rule:
    sql: str
    # One transaction per line. None of these may cause a read.
    ignored: str
    # These run afterwards, and each changes the result.
    followed: str
    setup: str = ""
    policy: str = "true"
    reference: str | None = None


LABELLED = "from tasks t join labels l on l.id = t.label where t.team = :team"
NOTED = "from tasks t left join notes n on n.task = t.id where t.team = :team"
OWN = "select t.id from tasks t where t.team = :team"
HAS_NOTE = "exists (select 1 from notes n where n.task = t.id)"
VOTES = f"select t.id, cast(sum(n.votes) as integer) as votes {NOTED} group by t.id order by 1"
OTHER_LABEL = "update labels set name = 'y' where id = 9"
OTHER_NOTES = """insert into notes values (8, 9, 8, 0)
    update notes set votes = 7 where id = 8
    delete from notes where id = 8"""
OWN_NOTES = """insert into notes values (5, 2, 5, 0)
    update notes set task = 4 where id = 5
    update notes set task = 9 where id = 5
    delete from notes where id = 3"""
MANY_NOTES = """
    with recursive numbers (id) as (select 100 union all select id + 1 from numbers where id < 6100)
    insert into notes select id, 1, 1, 0 from numbers"""
BEYOND_CAP = """delete from notes where id = 6100
    delete from notes where id = 100
    update notes set task = 9 where id = 6099
    insert into notes values (5, 2, 5, 0)"""


def derived(sql, ignored, followed):
    outer = f"select t.id, d.votes from tasks t join ({sql}) d on d.task = t.id"
    return Rule(f"{outer} where t.team = :team order by 1, 2", ignored, followed)


def equal_values(task_type, task_value, label_type, label_value, setup=""):
    """A join of values that are equal although their representations differ."""
    return Rule(
        "select t.id, l.name from tasks t join labels l on l.code = t.code "
        "where t.team = :team order by 1, 2",
        "",
        f"""insert into labels values (5, 'e', 0, {label_value})
        update tasks set code = {task_value} where id = 2
        delete from labels where id = 5""",
        f"""{setup}; alter table tasks add code {task_type};
        alter table labels add code {label_type};
        update tasks set code = {task_value} where id = 1""",
    )


COMMON = {
    "rows absent through a join": Rule(
        f"select t.id, l.name {LABELLED} order by 1",
        f"""{OTHER_LABEL}
        insert into labels values (8, 'h', 0)
        update tasks set label = 1 where id = 9""",
        """insert into labels values (7, 'g', 0)
        update labels set id = 6 where id = 7
        update tasks set label = 9 where id = 4
        delete from labels where id = 9
        update tasks set label = 5 where id = 1
        insert into labels values (5, 'e', 0)""",
    ),
    "rows absent through EXISTS": Rule(f"{OWN} and {HAS_NOTE} order by 1", OTHER_NOTES, OWN_NOTES),
    "an anti-join": Rule(f"{OWN} and not {HAS_NOTE} order by 1", OTHER_NOTES, OWN_NOTES),
    "an equality carried across a join": Rule(
        "select t.id, l.name from tasks t join labels l on l.id = t.team "
        "where l.id = :team order by 1",
        "delete from tasks where id = 9",
        "insert into tasks values (5, 1, 1, 1, 0)",
    ),
    "LIMIT with a displayed child": Rule(
        "select t.id, (select count(*) from notes n where n.task = t.id) as total from tasks t "
        "where t.team = :team order by t.score, t.id limit 2",
        "insert into notes values (6, 4, 6, 0)",
        """insert into notes values (5, 2, 5, 0)
        delete from tasks where id = 1
        delete from notes where id = 3
        update tasks set score = 0 where id = 4
        delete from notes where id = 6""",
    ),
    "LIMIT with a filtering child": Rule(
        f"{OWN} and {HAS_NOTE} order by t.score, t.id limit 2",
        "insert into notes values (6, 4, 6, 0)",
        """insert into notes values (5, 2, 5, 0)
        delete from notes where task in (2, 3)
        delete from notes where id = 6
        insert into notes values (6, 4, 6, 0)""",
    ),
    "LIMIT with a tie at the boundary": Rule(
        f"select t.id, l.name {LABELLED} order by t.score, l.name limit 2",
        OTHER_LABEL,
        "insert into labels values (7, 'a', 0)",
        "update tasks set score = 20 where id = 3",
    ),
    "LIMIT with NULL at the boundary": Rule(
        f"{OWN} and {HAS_NOTE} order by t.score desc nulls last, t.id desc limit 2",
        OTHER_NOTES,
        OWN_NOTES,
        "update tasks set score = null where id < 3",
    ),
    "LIMIT within the rows of one root": Rule(
        f"select t.id, n.votes {NOTED} order by t.id, n.votes limit 1",
        OTHER_NOTES,
        """update notes set votes = 5 where id = 1
        delete from notes where id = 2
        delete from tasks where id = 1""",
    ),
    "LIMIT ordered by a child": Rule(
        f"select t.id {LABELLED} order by l.name, t.id limit 1",
        OTHER_LABEL,
        """update labels set name = '0' where id = 2
        update labels set name = 'c' where id = 2""",
    ),
    "LIMIT ordered by an aggregate": Rule(
        f"select t.id {NOTED} group by t.id order by sum(n.votes) desc nulls last, t.id limit 1",
        OTHER_NOTES,
        """insert into notes values (5, 4, 5, 0)
        delete from notes where id = 5""",
    ),
    "LIMIT with a window function": Rule(
        f"select t.id, count(n.id) over () as total {NOTED} order by t.id limit 1",
        OTHER_NOTES,
        "insert into notes values (5, 4, 5, 0)",
    ),
    "LIMIT with DISTINCT": Rule(
        f"select distinct l.name {LABELLED} order by 1 limit 2",
        OTHER_LABEL,
        """update labels set name = 'a' where id = 2
        insert into labels values (7, 'g', 0)""",
    ),
    "OFFSET": Rule(
        f"{OWN} and {HAS_NOTE} order by t.id limit 1 offset 1",
        OTHER_NOTES,
        """insert into notes values (5, 2, 5, 0)
        delete from notes where task = 1""",
    ),
    "a set operation": Rule(
        f"{OWN} except select n.task {NOTED} order by 1", OTHER_NOTES, OWN_NOTES
    ),
    "rows that move between groups": Rule(
        f"select t.label, count(*) as total {NOTED} group by t.label having count(*) > 1 "
        "order by 1",
        OTHER_NOTES,
        """update tasks set label = null where id = 2
        update tasks set label = 7 where id = 2
        delete from notes where id = 1""",
    ),
    "ON does not narrow the preserved side": Rule(
        "select t.id, l.name from labels l right join tasks t "
        "on l.id = t.label and t.team = :team and l.name <> 'b' order by 1",
        "insert into labels values (7, 'b', 0)",
        """insert into tasks values (8, 2, 8, 0, 0)
        update labels set name = 'c' where id = 2""",
    ),
    "WHERE that accepts NULL does not narrow the nullable side": Rule(
        f"select t.id {NOTED} and n.votes is null order by 1", OTHER_NOTES, OWN_NOTES
    ),
    "WHERE that rejects NULL narrows the nullable side": Rule(
        f"select t.id {NOTED} and n.votes > 2 order by 1",
        "insert into notes values (6, 2, 0, 0)",
        "update notes set votes = 3 where id = 6",
    ),
    "FULL JOIN": Rule(
        "select t.id, l.name from tasks t full join labels l on l.id = t.label "
        "where t.team = :team or t.team is null order by 1, 2",
        "",
        """insert into labels values (8, 'h', 0)
        delete from tasks where id = 9""",
    ),
    "IN": Rule(f"{OWN} and t.id in (select task from notes) order by 1", OTHER_NOTES, OWN_NOTES),
    "NOT IN a nullable column": Rule(
        f"{OWN} and t.id not in (select task from notes) order by 1",
        "",
        """update notes set task = null where id = 9
        delete from notes where id = 9""",
    ),
    "a nullable column NOT IN": Rule(
        f"{OWN} and not (t.label in (select id from labels where name = 'y')) order by 1",
        "",
        OTHER_LABEL,
    ),
    "IN as a value": Rule(
        f"{OWN} and (t.id in (select task from notes)) is null order by 1",
        "",
        "update notes set task = null where id = 9",
    ),
    "OR with an equality in every branch": Rule(
        "select t.id, l.name from tasks t join labels l on l.id = t.label or l.id = t.score "
        "where t.team = :team order by 1, 2",
        OTHER_LABEL,
        """insert into labels values (7, 'g', 0)
        insert into labels values (40, 'x', 0)""",
    ),
    "OR with another branch": Rule(
        "select t.id, l.name from tasks t join labels l on l.id = t.label or l.name like 'y%' "
        "where t.team = :team order by 1, 2",
        "",
        OTHER_LABEL,
    ),
    "recursion": Rule(
        f"with recursive chain (id) as ({OWN} union "
        "select n.votes from notes n join chain c on n.task = c.id) "
        "select id from chain order by 1",
        "",
        """insert into notes values (5, 1, 9, 0)
        update notes set votes = 50 where id = 9
        insert into notes values (6, 50, 60, 0)""",
    ),
    "an equality outside a recursion": Rule(
        "with recursive chain (id) as (select id from tasks where id = 9 union "
        "select n.votes from notes n join chain c on n.task = c.id) "
        "select id from chain where id = :team",
        "",
        "insert into notes values (6, 9, 3, 0)",
        "insert into notes values (5, 3, 1, 0)",
    ),
    "a derived table joined by its group": derived(
        "select task, max(votes) as votes from notes group by task", OTHER_NOTES, OWN_NOTES
    ),
    "a derived table joined by an aggregate": derived(
        "select max(task) as task, votes from notes group by votes",
        "",
        "update notes set votes = 3 where id = 9",
    ),
    "a derived table joined by its partition": derived(
        "select task, count(*) over (partition by task) as votes from notes", OTHER_NOTES, OWN_NOTES
    ),
    "a derived table with another partition": derived(
        "select task, count(*) over (partition by task) + count(*) over () as votes from notes",
        "",
        "delete from notes where id = 9",
    ),
    "a derived table with LIMIT": derived(
        "select task, votes from notes order by votes desc limit 2",
        "",
        "delete from notes where id = 9",
    ),
    "an equality in IN": Rule(
        "select name from labels where id in (select label from tasks where team = :team) "
        "order by lower(name)",
        OTHER_LABEL,
        """insert into labels values (7, 'g', 0)
        update tasks set team = 1 where id = 9
        delete from labels where id = 9""",
    ),
    "an equality in EXISTS": Rule(
        f"select n.id, n.task from notes n where exists ({OWN} and t.id = n.task) order by 1",
        OTHER_NOTES,
        OWN_NOTES,
    ),
    "an equality in NOT EXISTS": Rule(
        f"select n.votes from notes n where not exists ({OWN} and t.id = n.task) order by 1",
        "",
        OTHER_NOTES,
    ),
    "no inputs": Rule(VOTES.replace("= :team", "> 0"), "", OTHER_NOTES),
    "a reach above the cap": Rule(VOTES, "", BEYOND_CAP, MANY_NOTES),
    "a reach that grows above the cap": Rule(
        VOTES, "", " ".join(MANY_NOTES.split()) + "\n" + BEYOND_CAP
    ),
    "unused columns": Rule(
        f"select t.id {LABELLED} and l.name <> 'x' order by t.score, t.id",
        """update labels set unused = 1
        update tasks set unused = 1, score = score""",
        """update tasks set score = 25 where id = 1
        update tasks set score = 10 where id = 1
        update labels set name = 'x' where id = 1
        update tasks set label = 9 where id = 1""",
    ),
    "the tables and columns of a policy": Rule(
        f"select t.id {LABELLED} order by 1",
        "update notes set unused = 1",
        """update tasks set score = 3 where id = 1
        delete from notes where id = 3""",
        policy="t.score in (select votes from notes)",
        reference=f"select t.id {LABELLED} and t.score in (select votes from notes) order by 1",
    ),
}


def generated_column(storage):
    return Rule(
        "select t.id, n.twice from tasks t join notes n on n.twice = t.score "
        "where t.team = :team order by 1",
        "",
        """update notes set unused = 5 where id = 1
        update notes set unused = 10 where id = 1""",
        f"alter table notes add twice integer generated always as (unused * 2) {storage}",
    )


SQLITE = {
    "a generated column": generated_column("virtual"),
    "a derived table with a column outside its groups": Rule(
        "select * from (select team, max(score) as best from tasks) d where d.team = :team",
        "",
        "delete from tasks where id = 9",
    ),
    "NOCASE": equal_values("text", "'a'", "text collate nocase", "'A'"),
    "integer and text": equal_values("integer", "1", "text", "'01'"),
    "integer and real": equal_values("integer", "1", "real", "1.0"),
    "no affinity": equal_values("", "1", "", "1.0"),
}

# The change stream omits these values from an update that leaves them as they are.
TOASTED = """alter table labels alter name set storage external;
    update labels set name = repeat(name, 5000)"""

POSTGRES = {
    "a generated column": generated_column("stored"),
    "a displayed generated column": Rule(
        f"select t.id, l.twice {LABELLED} order by 1",
        OTHER_LABEL,
        """update labels set unused = 5 where id = 1
        update labels set unused = 10 where id = 1""",
        "alter table labels add twice integer generated always as (unused * 2) stored",
    ),
    "numeric": equal_values("numeric", "1.0", "numeric", "1.00"),
    "integer and numeric": equal_values("integer", "1", "numeric", "1.0"),
    "integer and bigint": equal_values("integer", "1", "bigint", "1"),
    "signed zeros": equal_values("float8", "0", "float8", "'-0'"),
    "char(n)": equal_values("char(2)", "'a'", "char(4)", "'a'"),
    "date and timestamp": equal_values("date", "'2026-01-02'", "timestamp", "'2026-01-02'"),
    "citext": equal_values("citext", "'a'", "citext", "'A'", "create extension citext"),
    "a nondeterministic collation": equal_values(
        "text collate folded",
        "'a'",
        "text",
        "'A'",
        """create collation folded (
            provider = icu, locale = 'und-u-ks-level2', deterministic = false)""",
    ),
    "an order in a locale's collation": Rule(
        f"select t.id, l.name {LABELLED} order by l.name, t.id",
        OTHER_LABEL,
        "insert into labels values (7, 'C', 0)",
        'alter table labels alter name type text collate "en-x-icu"',
    ),
    "a derived table with OFFSET": derived(
        "select task, votes from notes order by votes desc offset 1",
        "",
        "delete from notes where id = 9",
    ),
    "a derived table with DISTINCT ON": derived(
        "select distinct on (votes) task, votes from notes order by votes, task desc",
        "",
        "update notes set votes = 3 where id = 9",
    ),
    "a derived table with grouping sets": Rule(
        "select * from (select team, count(*) as total from tasks group by rollup (team)) d "
        "where d.team = :team or d.team is null order by 1",
        "",
        "delete from tasks where id = 9",
    ),
    "ROLLUP": Rule(VOTES.replace("by t.id", "by rollup (t.id)"), OTHER_NOTES, OWN_NOTES),
    # In SQLite, any insert may have replaced a row.
    "an insert beside a reach above the cap": Rule(
        VOTES, "insert into notes values (8, 9, 8, 0)", OWN_NOTES, MANY_NOTES
    ),
    "a reach above the cap, with old values": Rule(
        VOTES, OTHER_NOTES, BEYOND_CAP, f"alter table notes replica identity full; {MANY_NOTES}"
    ),
    "an omitted displayed column": Rule(
        f"select t.id, md5(l.name) as name {LABELLED} order by 1",
        "update labels set unused = 1",
        """update labels set name = name || 'x' where id = 1
        update labels set name = repeat('a', 5000) where id = 1
        update labels set id = 7 where id = 9""",
        TOASTED,
    ),
    "an omitted join column": Rule(
        "select t.id from tasks t join labels l on l.name = t.code and l.unused = 1 "
        "where t.team = :team order by 1",
        "",
        """update labels set unused = 1 where id = 1
        update tasks set team = 1 where id = 9
        update labels set unused = 0 where id = 1""",
        f"""{TOASTED}; alter table tasks add code text, alter code set storage external;
        update tasks set code = repeat('a', 5000)""",
    ),
    "a whole-row reference": Rule(
        f"select t.id, l::text as label, json_build_array(t.*) as task {LABELLED} order by 1",
        OTHER_LABEL,
        """update labels set unused = 1 where id = 1
        update tasks set unused = 1 where id = 1""",
    ),
    "a star inside a lateral subquery, as Drizzle writes it": Rule(
        "select t.id, nested.data from tasks t left join lateral ("
        "select coalesce(json_agg(json_build_array(n.id, n.votes) order by n.id), '[]'::json) "
        "as data from (select * from notes n where n.task = t.id order by n.id limit 5) n"
        ") nested on true where t.team = :team order by t.id",
        f"{OTHER_NOTES}\nupdate notes set unused = 1",
        OWN_NOTES,
    ),
}
