"""The applications that the scenarios run. README.md describes their routes."""

import sys
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path

from matrix import further

ROOT = Path(__file__).resolve().parents[2]
LARAVEL = "clients/php/tests/application"
PLAIN_PHP = "clients/php/tests/plain"
PYTHON = "tests/recorders/python"
EFFECTS = {
    "django": ["mail", "worker", *["job"] * bool(find_spec("django.tasks"))],
    "laravel": ["mail", "job"],
    "node": ["worker", "request"],
    "php": ["mail"],
    "rails": ["mail", "job"],
    "sqlalchemy": ["worker"],
}


@dataclass(frozen=True)
class Application:
    """`command` runs in `directory`, which is relative to the repository's root."""

    recorder: str
    variant: str
    database: str
    command: list[str]
    directory: str = "."
    has_page: bool = False

    @property
    def has_page_cache(self):
        """True if the framework caches pages or fragments."""
        return self.recorder in ("django", "rails") or "flask" in self.variant

    @property
    def has_value_cache(self):
        """True if the framework has a cache that computes a value on a miss."""
        return self.has_page_cache or self.recorder == "laravel"

    @property
    def effects(self):
        """The effects that are no statement, and that its recorder stops."""
        return EFFECTS[self.recorder]

    def __str__(self):
        return f"{self.recorder}-{self.variant}-{self.database}"


APPLICATIONS = [
    Application("laravel", variant, database, ["php", "index.php", command], LARAVEL, has_page=True)
    for variant, database, command in [
        ("worker", "postgres", "work"),
        *further(("server", "postgres", "serve")),
        ("server", "sqlite", "serve"),
    ]
]
APPLICATIONS += [
    Application(
        "sqlalchemy",
        f"{name}-{driver}",
        database,
        [sys.executable, f"{name}.py", driver],
        PYTHON,
        has_page=True,
    )
    for name, driver, database in [
        ("fastapi_async", "asyncpg", "postgres"),
        ("flask_app", "psycopg2", "postgres"),
        ("fastapi_sync", "pysqlite", "sqlite"),
    ]
]
APPLICATIONS += [
    Application("django", "wsgi", "postgres", [sys.executable, "django_app.py"], PYTHON, True)
]
APPLICATIONS += [
    Application("rails", variant, database, ["ruby", "app.rb", *flags], "clients/ruby/test", True)
    for variant, database, flags in [
        ("inline", "postgres", ["inline"]),
        ("prepared", "sqlite", []),
    ]
]
APPLICATIONS += [
    Application(
        "node",
        f"{orm}-{framework}",
        database,
        ["node", "app.js", orm, framework],
        "clients/js/test/record",
        has_page=framework == "express",
    )
    for orm, framework, database in [
        *further(
            ("drizzle-pg", "hono", "postgres"),
            ("kysely-pg", "http", "postgres"),
            ("knex-pg", "express", "postgres"),
            ("drizzle-libsql", "hono", "sqlite"),
        ),
        # These have each driver, and each framework.
        ("drizzle-postgresjs", "express", "postgres"),
        ("prisma-pg", "hono", "postgres"),
        ("prisma-libsql", "express", "sqlite"),
        ("drizzle-bettersqlite3", "http", "sqlite"),
    ]
]
APPLICATIONS += [
    Application("php", variant, database, ["php", "serve.php", setting], PLAIN_PHP, has_page=True)
    for variant, database, setting in [
        ("buffered", "postgres", "output_buffering=4096"),
        ("strict", "sqlite", "session.use_strict_mode=1"),
    ]
]

# CI runs these only in the scenarios that depend on the database. Another application has the same
# recorder and the same kind of server.
REPEATED = [
    "node-prisma-libsql-express-sqlite",
    "rails-prepared-sqlite",
    "sqlalchemy-fastapi_sync-pysqlite-sqlite",
]
ON_ANY_DATABASE = [site for site in APPLICATIONS if str(site) not in REPEATED]
ON_ANY_DATABASE += further(*(site for site in APPLICATIONS if str(site) in REPEATED))

# Each runs on `mysql` or on `mariadb`, and only in the scenarios that depend on the database.
ON_MYSQL = [
    Application("django", "wsgi", "mysql", [sys.executable, "django_app.py"], PYTHON),
    Application("rails", "inline", "mariadb", ["ruby", "app.rb"], "clients/ruby/test"),
]
ON_MYSQL += [
    Application(
        "sqlalchemy", f"{name}-{driver}", database, [sys.executable, f"{name}.py", driver], PYTHON
    )
    for name, driver, database in [
        ("fastapi_async", "aiomysql", "mysql"),
        *further(("flask_app", "pymysql", "mariadb")),
    ]
]
ON_MYSQL += [
    Application("node", orm, database, ["node", "app.js", orm, "http"], "clients/js/test/record")
    for orm, database in [("drizzle-mysql2", "mysql"), ("prisma-mariadb", "mariadb")]
]
ON_MYSQL += [
    Application("laravel", "worker", "mysql", ["php", "index.php", "work"], LARAVEL),
    Application("php", "pdo", "mariadb", ["php", "serve.php"], PLAIN_PHP),
]
