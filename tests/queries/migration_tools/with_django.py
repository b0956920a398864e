"""Migrates the database of `test_maintenance.py` with Django, and prints its models."""

import os

import django
from django.conf import settings
from django.contrib.postgres.operations import AddIndexConcurrently
from django.core.management import call_command
from django.db import connection, migrations, models
from django.db.migrations.executor import MigrationExecutor
from django.db.migrations.state import ProjectState

DATABASE = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}
settings.configure(DATABASES={"default": DATABASE})
django.setup()


def existing(table: str, **fields: models.Field) -> migrations.SeparateDatabaseAndState:
    columns = {"id": models.IntegerField(primary_key=True), "n": models.IntegerField(), **fields}
    model = migrations.CreateModel(table, list(columns.items()), {"db_table": table})
    return migrations.SeparateDatabaseAndState(state_operations=[model])


DOUBLED = models.GeneratedField(
    expression=models.F("n") * 2, output_field=models.IntegerField(), db_persist=True
)
STEPS = [
    [*map(existing, ["orders", "tags", "drafts"]), existing("notes", body=models.TextField())],
    [
        migrations.AddField("notes", "rank", models.IntegerField(default=0)),
        migrations.RenameField("notes", "body", "text"),
        migrations.AlterField("notes", "n", models.BigIntegerField()),
        migrations.AddField("tags", "doubled", DOUBLED),
        migrations.RunSQL("update tags set n = 2"),
        migrations.DeleteModel("drafts"),
    ],
    [AddIndexConcurrently("notes", models.Index(fields=["n"], name="notes_n"))],
    [
        migrations.RunSQL(os.environ["BEFORE"]),
        migrations.RemoveField("orders", "id"),
        migrations.RunSQL("update orders set n = 2"),
        migrations.AddField("orders", "id", models.BigAutoField(primary_key=True)),
        migrations.RunSQL(os.environ["AFTER"]),
    ],
]

state = ProjectState()
for number, operations in enumerate(STEPS):
    migration = migrations.Migration(str(number), "shop")
    migration.operations = operations
    migration.atomic = not isinstance(operations[0], AddIndexConcurrently)
    state = MigrationExecutor(connection).apply_migration(state, migration)
call_command("inspectdb")
