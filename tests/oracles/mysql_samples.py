"""Generates statements that compare MySQL's types of column with values of any type."""

import json
import random
import subprocess
from pathlib import Path
from typing import Any

import tools
from live import App

Value = int | str

TIMES = ["2020-01-02 01:00:00", "2020-01-01 23:00:00", "2020-01-05 00:00:00"]
ODD_TIMES = ["2020-01-02", "2020-1-5", 20200105, "2020-01-01 23:00:00+00:00"]
# For each column: its type, the values that it holds, and others that it is compared with.
COLUMNS: dict[str, tuple[str, list[Value], list[Value]]] = {
    "number": ("int", [0, 1, 7], ["7", "1.4", "7th"]),
    "big": ("bigint", [1, 2**53, 2**53 + 1], [str(2**53), str(2**53 + 1)]),
    "small": ("tinyint unsigned", [0, 1, 255], [-1, 256, 2**32]),
    "huge": ("bigint unsigned", [0, 2**63 - 1, str(2**64 - 1)], [-1, 1]),
    "price": ("decimal(7, 2)", ["1.10", "7.00", "0.33"], [7, "1.1", "1.104"]),
    "weight": ("float(7, 2)", ["1.10", "7.00", "0.33"], [7, "1.1"]),
    "ratio": ("double", ["0.1", "7", "1e3"], [7, 1000]),
    "title": ("varchar(9)", ["a", "A ", "ä", "7"], [0, 7, "A"]),
    "state": ("enum('b', 'a', '1')", ["a", "b", "1"], [1, "A"]),
    "tags": ("set('a', 'b')", ["a", "b", "a,b"], [1, "3", "b,a"]),
    "token": ("varbinary(4)", ["a", "A", "7"], [7]),
    "flags": ("bit(8)", [0, 1, 49], ["1", "49"]),
    "day": ("date", ["2020-01-02", "2020-01-05", "2020-02-01"], [*TIMES, *ODD_TIMES]),
    "due": ("datetime", [*TIMES], [*ODD_TIMES, "2020-01-02 01:00:00.4"]),
    "seen": ("timestamp", [*TIMES], ODD_TIMES),
    "slot": ("time", ["10:00:00", "11:00:00", "30:00:00"], ["10:00", 110000]),
    "era": ("year", [2020, 1999, 2000], ["2020", 20, "99", "0"]),
    "data": ("json", ['{"k": 7}', '{"k": "a"}', '{"k": "7"}', "7", '"a"'], [7, "a"]),
}
# Each with the values that it is compared with.
EXPRESSIONS: dict[str, list[Value]] = {
    "json_extract(data, '$.k')": [7, "a", "7"],
    "json_unquote(json_extract(data, '$.k'))": [7, "a", "7"],
    "date(seen)": ["2020-01-01", "2020-01-02", 20200102],
    "time(due)": ["01:00:00", "23:00:00", "1:00"],
    "hour(seen)": [1, "23", 18],
    "unix_timestamp(due)": [1577919600, "1577944800"],
    "week(day)": [0, 1, "2"],
    "monthname(day)": ["January", "januar", "Februar"],
    "number / 3": ["0.3333", "0.3", 0],
    "price * 2": ["2.2", 14],
    "lower(title)": ["a", 7, 0],
    "cast(token as char)": ["a", "A", 7],
}
CONDITIONS = [
    *(f"{{}} {operator} ?" for operator in ["=", "<>", "<", ">=", "<=>", "like"]),
    "{} in (?, ?)",
    "{} not in (?, ?)",
    "{} between ? and ?",
    "({}, 1) in ((?, 1), (?, 1))",
    "({}, 1) > (?, 1)",
    "? in ({}, id)",
    "{} in (?, id)",
    "? between id and {}",
    "coalesce({}, ?) = ?",
    "nullif({}, ?) is null",
    "case {} when ? then 1 end",
    "{} + ? > 8",
]
SELECTS = [
    "select id from {} where {} order by id",
    "select count(*) from {} where {}",
    "select id, seen from {} where {} order by seen, id limit 2",
]
# A connection that has run this is not described.
DEFAULT_SESSION = "do 0"
SESSIONS = [
    DEFAULT_SESSION,
    "set time_zone = '+00:00'",
    "set time_zone = '-05:00', sql_mode = 'TRADITIONAL'",
    "set names utf8mb4 collate utf8mb4_bin",
    "set default_week_format = 3, lc_time_names = 'de_DE', div_precision_increment = 1",
]
SETTINGS = [
    "sql_mode",
    "time_zone",
    "collation_connection",
    "default_week_format",
    "div_precision_increment",
    "lc_time_names",
]
DEFINITIONS = ", ".join(f"{name} {column[0]} null" for name, column in COLUMNS.items())
# The results of closed pages are still followed for 15 seconds. If the tables did not take turns,
# most reads of a long run would be theirs.
TABLES = [f"samples_{number}" for number in range(32)]
SCHEMA = ";".join(f"create table {name} (id int primary key, {DEFINITIONS})" for name in TABLES)
OPERANDS = {name: [*held, *others] for name, (_, held, others) in COLUMNS.items()} | EXPRESSIONS


def statement(rng: random.Random, table: str, count: int) -> tuple[str, list[list[Value]]]:
    """One text, with `count` lists of values."""
    operand, values = rng.choice(list(OPERANDS.items()))
    sql = rng.choice(SELECTS).format(table, rng.choice(CONDITIONS).format(operand))
    return sql, [rng.choices(values, k=sql.count("?")) for _ in range(count)]


def row(rng: random.Random) -> list[Value | None]:
    """The values after `id`."""
    return [rng.choice([*held, None]) for _, held, _ in COLUMNS.values()]


class Pdo:
    """PHP's driver, which either prepares a statement or writes the values into its text."""

    def __init__(self, app: App) -> None:
        source = f"mysql:host=127.0.0.1;port={app.mysql.port};dbname={app.database_name}"
        self.process = subprocess.Popen(
            [tools.need("laravel"), Path(__file__).with_name("pdo.php"), source],
            env=tools.environment("laravel"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def run(self, calls: list[tuple[str, bool, str, list[Value]]]) -> list[Any]:
        """Each call has a session, whether to prepare, a statement and its values."""
        print(json.dumps(calls), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def describe(self, session: str) -> dict[str, Any]:
        """An item of a recording's `connections`."""
        if session == DEFAULT_SESSION:
            return {}
        [[values]] = self.run([(session, False, "select @@" + ", @@".join(SETTINGS), [])])
        return {"settings": dict(zip(SETTINGS, map(str, values), strict=True))}

    def close(self) -> None:
        self.process.communicate()
