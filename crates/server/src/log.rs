//! Where log lines go: stderr, for people or as JSON.

use std::fmt;
use std::io::{self, IsTerminal};

use commands::stderr::say;
use commands::terminal::printable;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::{DefaultFields, FmtSpan, FormatFields, Writer};

use crate::config::{ConfigError, LogFormat};

/// At `debug` or `trace`, these log the literals and parameters of statements, which can be
/// secrets. They are off unless the filter names their library.
const STATEMENT_MODULES: [&str; 4] = [
    "sqlparser",
    "tokio_postgres::prepare",
    "tokio_postgres::query",
    "tokio_postgres::simple_query",
];

/// Parses a filter, and accepts the level names of other logging libraries.
pub(crate) fn filter(text: &str) -> Result<EnvFilter, ConfigError> {
    let mut directives: Vec<String> = text.split(',').map(normalise).collect();
    // `EnvFilter` reads any unknown word as a module name, which would hide even errors.
    let has_level = |it: &String| it.contains('=') || it.parse::<LevelFilter>().is_ok();
    if !directives.iter().any(has_level) {
        say!(
            "warning: the log filter `{text}` has no level (error, warn, info, debug, trace or \
             off), so it is read as a module name; other modules log at warn"
        );
        directives.push("warn".to_owned());
    }
    let filter = directives.join(",").parse::<EnvFilter>();
    filter.map_err(|error| ConfigError::LogFilter {
        text: text.to_owned(),
        message: error.to_string(),
    })
}

/// Rewrites the level in `LEVEL` or `TARGET=LEVEL`.
fn normalise(directive: &str) -> String {
    let directive = directive.trim();
    let (target, level) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
    let level = match &*level.to_ascii_lowercase() {
        "none" | "silent" => "off",
        "critical" | "err" | "fatal" => "error",
        "warning" => "warn",
        "information" | "notice" => "info",
        "verbose" => "debug",
        _ => level,
    };
    format!("{target}{level}")
}

/// Starts logging what `text` selects. Lines that nobody can read any more are dropped.
pub(crate) fn start(text: &str, format: LogFormat) -> anyhow::Result<()> {
    // The verifier logs an error even for a certificate that is then accepted by its pin. Real
    // failures are logged by the code that made the connection.
    let filter = filter(text)?.add_directive("rustls_platform_verifier=off".parse()?);
    // It warns about each malformed frame, so any client could flood the log.
    let filter = filter.add_directive("web_transport_quinn=off".parse()?);
    // The MCP library logs every request, and clients' mistakes as warnings.
    let filter = match text.contains("rmcp") {
        true => filter,
        false => filter.add_directive("rmcp=off".parse()?),
    };
    // The event log's index logs "Recovering" at every start, also after a clean stop. With more
    // than 16 cores, its `tree` warns that filters may not fit the cache, although ours are pinned.
    let mut filter = match text.contains("lsm_tree") {
        true => filter,
        false => filter
            .add_directive("lsm_tree=warn".parse()?)
            .add_directive("lsm_tree::tree=error".parse()?),
    };
    for module in STATEMENT_MODULES {
        let (library, _) = module.split_once("::").unwrap_or((module, ""));
        if !text.contains(library) {
            filter = filter.add_directive(format!("{module}=off").parse()?);
        }
    }
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_span_events(FmtSpan::NONE)
        // Told on stderr too, by a macro that panics where nobody reads there any more.
        .log_internal_errors(false)
        .with_writer(io::stderr);
    let started = match format {
        LogFormat::Json => lines.json().flatten_event(true).try_init(),
        LogFormat::Text => {
            let lines = lines.with_ansi(colours_are_wanted());
            lines.fmt_fields(EscapedFields).try_init()
        }
    };
    started.map_err(|error| anyhow::anyhow!("logging: {error}"))
}

/// Formats fields with control characters escaped, because they can hold names from clients.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text))
    }
}

fn colours_are_wanted() -> bool {
    io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_cannot_forge_a_line_or_reverse_one() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = tracing_subscriber::fmt().fmt_fields(EscapedFields);
        let subscriber = lines.with_writer(file.reopen().unwrap()).finish();
        tracing::subscriber::with_default(subscriber, || tracing::warn!(name = %"a\n\u{202e}b"));
        let log = std::fs::read_to_string(file.path()).unwrap();
        assert!(log.ends_with("name=a\\n\\u{202e}b\n"), "{log}");
    }

    #[test]
    fn level_names_of_other_libraries_are_accepted_and_a_typo_keeps_warnings() {
        for (typed, meant) in [
            ("warning", "warn"),
            ("WARNING\r\n", "warn"),
            ("fatal, quic=Verbose", "error,quic=debug"),
            ("quic=debug", "quic=debug"),
            ("inof", "inof=trace,warn"),
        ] {
            let meant: EnvFilter = meant.parse().unwrap();
            assert_eq!(filter(typed).unwrap().to_string(), meant.to_string());
        }
    }
}
