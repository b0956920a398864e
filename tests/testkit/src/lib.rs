//! What the tests share: crashing storage, a lossy network, server processes, the silence checker.

pub mod cluster;
pub mod disk;
mod histories;
pub mod link;
pub mod manual;
pub mod minio;
pub mod nats;
mod ports;
pub mod postgres;
pub mod process;
pub mod server_log;
pub mod silence;
pub mod tcp;
pub mod usage;

pub use histories::build_histories;
pub use tools::{needs, target_dir};
