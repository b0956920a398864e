//! The user's application, as far as its files describe it: its framework and its database.

mod databases;
mod dotenv;
mod frameworks;
mod rails;
mod url;

pub use databases::{
    FoundDatabase, Origin, find_databases, is_env_file, is_sqlite_file, url_in_configured_env_file,
    url_in_env_file,
};
pub(crate) use dotenv::Variables;
pub use frameworks::{FRAMEWORKS, Framework};
pub use rails::check_rails_file;
pub use url::normalize_url;
