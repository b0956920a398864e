//! The interface between live queries and a SQL database.
//!
//! An engine implements [`Database`]: it describes its [`Catalog`], reads [`Snapshot`]s, runs
//! [`Write`]s, and streams each [`Commit`] to a [`Sink`]. It knows nothing about queries,
//! policies or subscribers.

mod catalog;
mod dialect;
mod engine;
mod error;
pub mod identity;
mod reads;
mod resume;
mod session;
mod stream;
mod value;

pub use catalog::{Catalog, Column, Comparison, Function, Keys, Table, TableId, quote, sql_name};
pub use dialect::Dialect;
pub use engine::{
    CaptureMode, Database, Description, Health, Mutations, OUTBOX_RETENTION, Options,
    RECEIPT_RETENTION, ReadAhead, ReadTransaction, Receipt, Render, Replayed, Snapshot, Statement,
    Write, Written,
};
pub use error::{Error, ScriptError, ScriptPlace};
pub use reads::{Call, Code, CodeKind, Reads, RoleReads, SettingRead, SettingUse, Volatility};
pub use resume::{ResumeId, ResumeStore, Saved};
pub use session::{
    COMPARED_SETTINGS, LOCAL_TIME_SETTING, MYSQL_SETTINGS, SHARED_SETTINGS, Session, WithoutNull,
};
pub use stream::{Capture, Change, Commit, Polled, Sink, Visibility};
pub use value::{Row, Type, Value};
