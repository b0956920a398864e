"""Migrates the database of `test_maintenance.py` with Alembic, and prints the tables it finds."""

import os

import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from alembic.operations import Operations

with sa.create_engine("postgresql+psycopg://").connect() as connection:
    context = MigrationContext.configure(connection)
    op = Operations(context)
    with context.begin_transaction():
        op.add_column("notes", sa.Column("rank", sa.Integer, server_default="0"))
        op.alter_column("notes", "body", new_column_name="text")
        op.alter_column("notes", "n", type_=sa.BigInteger)
        doubled = sa.Column("doubled", sa.Integer, sa.Computed("n * 2", persisted=True))
        op.add_column("tags", doubled)
        op.execute("update tags set n = 2")
        op.drop_table("drafts")
        with context.autocommit_block():
            op.create_index("notes_n", "notes", ["n"], postgresql_concurrently=True)
        op.execute(os.environ["BEFORE"])
        op.drop_constraint("orders_pkey", "orders")
        op.execute("update orders set n = 2")
        op.create_primary_key("orders_pkey", "orders", ["id", "n"])
        op.execute(os.environ["AFTER"])
    print(sorted(item.name for _, item in compare_metadata(context, sa.MetaData())))
