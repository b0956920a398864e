//! SQLite as the database of live queries.
