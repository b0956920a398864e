//! What the terminal shows once the server runs: what to open and what to type next.

use std::fmt::Write;
use std::net::SocketAddr;

use auth::Authority;
use commands::stderr;

use super::access::Access;
use crate::config::Settings;

/// Where the server listens.
#[derive(Clone, Copy, Debug)]
pub(super) struct Addresses {
    pub(super) mark: SocketAddr,
    pub(super) web: Option<SocketAddr>,
    pub(super) admin: SocketAddr,
    /// Where it stands in front of back ends.
    pub(super) front: Option<SocketAddr>,
    /// Where these publish.
    pub(super) publish: Option<SocketAddr>,
}

/// Says on stderr where the server is and how to begin. `notice` comes last, where it is seen.
/// `next_steps` replaces the commands to try.
pub(super) fn print(
    settings: &Settings,
    access: &Access,
    addresses: Addresses,
    next_steps: Option<String>,
    notice: &str,
) {
    let text = text(settings, access, addresses);
    let next_steps = next_steps.unwrap_or_else(|| commands(settings, access, addresses));
    stderr::write(format_args!("{text}{next_steps}{notice}"));
}

/// Prints the demo's page, and `command`, which changes what it shows.
pub(super) fn print_demo(settings: &Settings, addresses: Addresses, command: &str) {
    let page = page_url(settings, addresses, "/demo").unwrap_or_default();
    let pages = page_url(settings, addresses, "/console/pages").unwrap_or_default();
    let queries = page_url(settings, addresses, "/queries").unwrap_or_default();
    stderr::write(format_args!(
        "\nTidings is serving the live pages of a sample application. Open them:\n\n  {page}\n\n\
         The console shows why each page refetches, and the database as live tables:\n\n  \
         {pages}\n  {queries}\n\n\
         Then change a row from another terminal:\n\n  {command}\n\n"
    ));
}

fn page_url(settings: &Settings, addresses: Addresses, path: &str) -> Option<String> {
    let scheme = if settings.tls { "https" } else { "http" };
    Some(format!("{scheme}://{}{path}", reachable(addresses.web?)))
}

fn live_page_lines(settings: &Settings, access: &Access, addresses: Addresses) -> Option<String> {
    settings.recordings()?;
    let url = page_url(settings, addresses, "")?;
    let token = match access {
        Access::Dev => "",
        Access::Tokens(_) => ", and TIDINGS_TOKEN from `tidings token add --record`",
    };
    Some(format!(
        "  live pages give the application TIDINGS_URL={url}{token}\n  \
         refetches  {url}/console/pages\n"
    ))
}

fn database_lines(settings: &Settings, addresses: Addresses) -> Option<String> {
    let (page, url) = (
        page_url(settings, addresses, "/queries")?,
        settings.database().ok()?,
    );
    let mut lines = format!("  database   {url}\n  queries    {page}\n");
    let polling = settings.polling();
    lines.extend(polling.map(|polling| format!("  results    {polling}\n")));
    Some(lines)
}

/// Logs what a person should know of the tokens though they are in force.
pub(super) fn warn(authority: &Authority) {
    for warning in authority.warnings() {
        tracing::warn!("{warning}");
    }
}

/// Logs what an operator should know about the tokens and the retention rules.
pub(super) fn log_start(settings: &Settings, authority: &Authority) {
    warn(authority);
    settings.log_retention();
}

fn text(settings: &Settings, access: &Access, addresses: Addresses) -> String {
    let Addresses {
        mark,
        web,
        admin,
        front,
        publish,
    } = addresses;
    let data = match settings.upstream() {
        Some(upstream) => format!("{upstream} as a relay"),
        None if settings.recordings().is_some() => {
            format!("live pages, with its data in {}", settings.data.display())
        }
        None => settings.data.display().to_string(),
    };
    let rights = match access {
        _ if settings.upstream().is_some() => "read-only, with the origin's tokens",
        Access::Dev => "dev: everyone on this machine has full access",
        Access::Tokens(files) if files.tokens.exists() => "by token, except for public paths",
        Access::Tokens(_) => {
            "no tokens yet; add one, or start with --dev for full access on this machine"
        }
    };
    let url = format!("mark://{mark}");
    let scheme = if settings.tls { "https" } else { "http" };
    let web = web.map(reachable);
    let mut page = live_page_lines(settings, access, addresses).unwrap_or_default();
    page.extend(database_lines(settings, addresses));
    page.extend(web.map(|web| format!("  HTTP API   {scheme}://{web}/ (and status page)\n")));
    page.extend(web.map(|web| format!("  console    {scheme}://{web}/console\n")));
    page.extend(web.map(|web| format!("  library    {scheme}://{web}/library/\n")));
    page.extend(web.map(|web| format!("  MCP        {scheme}://{web}/mcp\n")));
    if let Some(web) = web {
        for name in settings.pusher.names() {
            let _ = writeln!(page, "  Pusher     {scheme}://{web}, for [pusher.{name}]");
        }
    }
    if let Some(front) = front {
        let scheme = if settings.front.tls { "https" } else { "http" };
        let of = match &settings.front.to[..] {
            [] => String::new(),
            to => format!(" -> {}", to.join(", ")),
        };
        let front = reachable(front);
        let _ = writeln!(page, "  proxy      {scheme}://{front}/{of}");
    }
    if let Some(publish) = publish {
        let _ = writeln!(page, "  publish    http://{publish}/publish/");
    }
    format!(
        "\nTidings is serving {data}\n\
         \n\
         {page}\
         \x20 documents  {url}\n\
         \x20 health     http://{admin}/readyz\n\
         \x20 access     {rights}\n\
         \n"
    )
}

fn commands(settings: &Settings, access: &Access, addresses: Addresses) -> String {
    let mut lines = "Try these in other terminals:\n\n".to_owned();
    if let Some(url) = page_url(settings, addresses, "").filter(|_| settings.uses_database()) {
        let _ = writeln!(lines, "  tidings query list --url {url}");
    }
    lines + &document_commands(settings, access, addresses.mark)
}

fn document_commands(settings: &Settings, access: &Access, mark: SocketAddr) -> String {
    let data = settings.data.display();
    let mut lines = String::new();
    let own = match mark {
        _ if mark == Settings::default().mark => String::new(),
        _ => format!(" --url mark://{}", reachable(mark)),
    };
    if settings.upstream().is_some() {
        return format!("  tidings watch /{own}\n\n");
    }
    let writes = !matches!(access, Access::Tokens(_));
    if !writes {
        let mut flags = String::new();
        if settings.data != Settings::default().data {
            let _ = write!(flags, " --data '{data}'");
        }
        if let Some(tokens) = &settings.tokens {
            let _ = write!(flags, " --tokens '{}'", tokens.display());
        }
        // `--read` would protect the paths that `documents.public` opens.
        let read = match settings.documents_public.is_empty() {
            true => " --read '/**'",
            false => "",
        };
        let _ = writeln!(lines, "  tidings token{flags} add{read} --publish '/**'");
    }
    let token = if writes { "" } else { " --token TOKEN" };
    let _ = write!(
        lines,
        "\x20 tidings watch /{own}{token}\n\
         \x20 echo '# Tea' | tidings publish /notes/tea.md{own}{token}\n\
         \n"
    );
    lines
}

/// Where to connect: an unspecified address is only where to listen.
fn reachable(address: SocketAddr) -> SocketAddr {
    match address.ip().is_unspecified() {
        true => SocketAddr::from(([127, 0, 0, 1], address.port())),
        false => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(settings: &Settings, access: &Access, addresses: Addresses) -> String {
        super::text(settings, access, addresses) + &commands(settings, access, addresses)
    }

    fn addresses(settings: &Settings) -> Addresses {
        Addresses {
            mark: settings.mark,
            web: settings.http,
            admin: settings.admin,
            front: None,
            publish: None,
        }
    }

    #[test]
    fn the_default_server_needs_no_address_in_the_commands() {
        let settings = Settings::default();
        let text = text(&settings, &Access::Dev, addresses(&settings));
        assert!(
            text.contains("  HTTP API   http://127.0.0.1:8080/ (and status page)\n"),
            "{text}"
        );
        assert!(text.contains("  tidings watch /\n"), "{text}");
        assert!(text.contains("http://127.0.0.1:9309/readyz"), "{text}");
        assert!(!text.contains("token"), "{text}");
    }

    #[test]
    fn without_rights_the_first_thing_to_type_is_a_token() {
        let settings = Settings::default();
        let access = Access::Tokens(auth::Files {
            tokens: "nowhere/tokens.toml".into(),
            tokens_required: false,
            closed: "nowhere/closed.toml".into(),
        });
        let everywhere = Addresses {
            mark: SocketAddr::from(([0, 0, 0, 0], 7000)),
            web: None,
            ..addresses(&settings)
        };
        let text = text(&settings, &access, everywhere);
        assert!(!text.contains("HTTP API"), "{text}");
        assert!(text.contains("start with --dev"), "{text}");
        assert!(
            text.contains("tidings token add --read '/**' --publish '/**'\n"),
            "{text}"
        );
        assert!(
            text.contains("watch / --url mark://127.0.0.1:7000 --token TOKEN\n"),
            "{text}"
        );
        let settings = Settings {
            tokens: Some("auth/tokens.toml".into()),
            ..settings
        };
        let commands = document_commands(&settings, &access, settings.mark);
        let add = "  tidings token --tokens 'auth/tokens.toml' add";
        assert!(commands.starts_with(add), "{commands}");
    }
}
