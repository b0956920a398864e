//! A read-only database that generates `todos`, and exposes the sink of its stream.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use database::{
    Capture, Catalog, Column, Comparison, Database, Description, Dialect, Error, Health,
    ReadTransaction, Row, Sink, Snapshot, Statement, Table, Type, Value, Visibility,
};

/// The position of the stream's start and of every read.
pub(super) const START: u64 = 1;

const COLUMNS: [(&str, Type); 3] = [
    ("id", Type::Int),
    ("list", Type::Int),
    ("title", Type::Text),
];

pub(super) struct Synthetic {
    pub(super) list_rows: i64,
    pub(super) sink: OnceLock<Arc<dyn Sink>>,
}

impl Synthetic {
    pub(super) fn row(&self, list: i64, index: i64, seq: u64) -> Row {
        let title = Value::Text(format!("Task {seq}").into());
        [
            Value::Int(list * self.list_rows + index),
            Value::Int(list),
            title,
        ]
        .into()
    }
}

impl std::fmt::Debug for Synthetic {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Synthetic").finish_non_exhaustive()
    }
}

#[async_trait]
impl Database for Synthetic {
    async fn catalog(&self) -> Result<Catalog, Error> {
        let columns = COLUMNS.map(|(name, kind)| Column {
            name: name.into(),
            kind,
            type_name: String::new(),
            is_nullable: false,
            is_captured: true,
            is_set_on_update: false,
            comparison: Comparison::Order,
            collation: None,
        });
        let table = Table {
            schema: "public".into(),
            name: "todos".into(),
            is_visible: true,
            columns: columns.into(),
            key: vec![0],
            ..Table::default()
        };
        Ok(Catalog::new(Dialect::Postgres, vec![table.into()]))
    }

    async fn describe(&self, sql: &str) -> Result<Description, Error> {
        Ok(Description {
            params: sql.matches('$').map(|_| Type::Int).collect(),
            columns: COLUMNS.map(|(name, kind)| (name.into(), kind)).into(),
            ..Description::default()
        })
    }

    async fn diagnose(&self, _: &Capture) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    async fn follow(&self, _: Capture, sink: Arc<dyn Sink>) -> Error {
        self.sink.get_or_init(|| sink).start("synthetic", START);
        std::future::pending().await
    }

    async fn sync(&self) -> Result<u64, Error> {
        Ok(START)
    }

    async fn read(&self, statements: Vec<Statement>) -> Result<Snapshot, Error> {
        self.read_up_to(statements, usize::MAX).await
    }

    async fn begin_read<'a>(&'a self) -> Result<Box<dyn ReadTransaction + 'a>, Error> {
        Ok(Box::new(self))
    }

    async fn execute(&self, _: &str) -> Result<u64, database::ScriptError> {
        Ok(unsupported()?)
    }

    async fn uninstall(&self) -> Result<Vec<String>, Error> {
        unsupported()
    }

    fn generation(&self) -> Option<String> {
        None
    }

    fn health(&self) -> Health {
        Health::default()
    }
}

#[async_trait]
impl ReadTransaction for &Synthetic {
    fn visibility(&self) -> &Visibility {
        &Visibility::UpTo(START)
    }

    async fn run(&mut self, statements: Vec<Statement>, _: usize) -> Result<Vec<Vec<Row>>, Error> {
        let select = |statement: &Statement| match statement.params[..] {
            [Value::Int(list), ..] => Ok((0..self.list_rows)
                .map(|index| self.row(list, index, START))
                .collect()),
            _ => unsupported(),
        };
        statements.iter().map(select).collect()
    }

    async fn finish(self: Box<Self>) -> Result<(), Error> {
        Ok(())
    }
}

fn unsupported<T>() -> Result<T, Error> {
    Err(Error::Sql("the synthetic database only reads lists".into()))
}
