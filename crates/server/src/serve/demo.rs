//! `tidings demo`: the settings and database of the task board example.

use clap::Args;

use crate::config::{Flag, Settings};
use crate::engine;

const CONFIG: &str = include_str!("../../../../examples/board/tidings.toml");
const SCHEMA: &str = include_str!("../../../../examples/board/schema.sql");
const UPDATE: &str = "update tasks set title = 'Hello from SQL' where id = '1'";

/// Arguments of `tidings demo`.
#[derive(Args, Debug)]
pub(crate) struct DemoArgs {
    /// Data directory, which also holds the sample database [default: tidings-data].
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
    /// Listen address for HTTP; loopback only [default: 127.0.0.1:8080].
    #[arg(long, value_name = "ADDR")]
    http: Option<String>,
    /// Listen address for the Mark protocol (UDP) [default: 127.0.0.1:6309].
    #[arg(long, value_name = "ADDR")]
    mark: Option<String>,
    /// Listen address for health checks and metrics [default: 127.0.0.1:9309].
    #[arg(long, value_name = "ADDR")]
    admin: Option<String>,
}

/// Returns the demo's settings, and creates its database on the first run.
pub(super) fn prepare(args: &DemoArgs) -> anyhow::Result<Settings> {
    let flags = [
        Flag::new("--data", "serve.data", args.data.as_deref()),
        Flag::new("--http", "serve.http", args.http.as_deref()),
        Flag::new("--mark", "serve.mark", args.mark.as_deref()),
        Flag::new("--admin", "serve.admin", args.admin.as_deref()),
    ];
    let mut settings = Settings::of_text("examples/board/tidings.toml", CONFIG, &flags)?;
    settings.dev = Some(true);
    if !settings.configured.contains("serve.log") {
        settings.log = "warn".to_owned();
    }
    settings.relax_for_dev();
    settings.use_sqlite(&std::path::absolute(
        settings.private_dir().join("demo.db"),
    )?);
    documents::check_ancestors(&settings.data)?;
    settings.create_private_dir()?;
    engine::block_on(async {
        let database = engine::create(&settings)?;
        if database.catalog().await?.tables.is_empty() {
            database
                .execute(&format!("begin; {SCHEMA} commit;"))
                .await?;
        }
        Ok(())
    })?;
    Ok(settings)
}

/// A shell command that changes a row. It works in any directory, without `tidings` in `PATH`.
pub(super) fn command(settings: &Settings) -> anyhow::Result<String> {
    let program = shell_word(&std::env::current_exe()?.to_string_lossy());
    let database = shell_word(&settings.database()?.to_string());
    Ok(format!("{program} sql --database {database} \"{UPDATE}\""))
}

fn shell_word(text: &str) -> String {
    match text
        .chars()
        .all(|it| it.is_alphanumeric() || "/:._-".contains(it))
    {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
