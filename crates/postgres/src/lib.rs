//! PostgreSQL as the database of live queries.
