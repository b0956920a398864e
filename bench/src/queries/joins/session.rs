//! A connection of the application to either database.

use anyhow::Context;
use rusqlite::types::ValueRef;
use serde_json::{Map, Value};
use tokio_postgres::{Client, NoTls};

pub(super) enum Session {
    Postgres(Client),
    Sqlite(rusqlite::Connection),
}

impl Session {
    pub(super) async fn connect(url: &str) -> anyhow::Result<Self> {
        if let Some(path) = url.strip_prefix("sqlite:") {
            let connection = rusqlite::Connection::open(path)?;
            connection.execute_batch("pragma journal_mode = wal; pragma synchronous = off")?;
            return Ok(Self::Sqlite(connection));
        }
        Ok(Self::Postgres(connect_to_postgres(url).await?))
    }

    /// Runs one statement, and returns the number of rows that it has changed.
    pub(super) async fn execute(&self, sql: &str) -> anyhow::Result<u64> {
        Ok(match self {
            Self::Postgres(client) => client.execute(sql, &[]).await?,
            Self::Sqlite(connection) => connection.execute(sql, [])? as u64,
        })
    }

    /// Returns an object for each row. On SQLite, columns must be integers, text or NULL.
    pub(super) async fn select(&self, sql: &str) -> anyhow::Result<Vec<Value>> {
        match self {
            Self::Postgres(client) => {
                let sql = format!("select to_json(result)::text from ({sql}) result");
                let rows = client.query(&sql, &[]).await?;
                let objects = rows.iter().map(|row| serde_json::from_str(row.get(0)));
                Ok(objects.collect::<Result<_, _>>()?)
            }
            Self::Sqlite(connection) => {
                let mut statement = connection.prepare(sql)?;
                let rows = statement.query_and_then([], to_object)?;
                rows.collect()
            }
        }
    }

    /// The value of an SQL expression.
    pub(super) async fn evaluate(&self, expression: &str) -> anyhow::Result<Value> {
        let rows = self
            .select(&format!("select ({expression}) as value"))
            .await?;
        Ok(rows.first().context("no row")?["value"].clone())
    }
}

pub(super) async fn connect_to_postgres(url: &str) -> anyhow::Result<Client> {
    let (client, driver) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(driver);
    Ok(client)
}

fn to_object(row: &rusqlite::Row<'_>) -> anyhow::Result<Value> {
    let statement: &rusqlite::Statement<'_> = row.as_ref();
    let mut object = Map::new();
    for (index, name) in statement.column_names().enumerate() {
        let value = match row.get_ref(index)? {
            ValueRef::Null => Value::Null,
            ValueRef::Integer(number) => Value::from(number),
            other => Value::from(other.as_str()?),
        };
        object.insert(name.to_owned(), value);
    }
    Ok(Value::Object(object))
}
