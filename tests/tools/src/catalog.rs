//! Every outside program that tests and linters run.

use crate::Source::{self, Conda, Debian, Go, Manual, Unpacked, Unstable};
use crate::Tool;

/// What `--all` and `--lint` need.
pub const ALL: &[Tool] = &[
    tool("actionlint", Conda("actionlint")),
    tool("bubblewrap", Debian("bubblewrap")).probed("bwrap", BUBBLEWRAP_PROBE, ""),
    tool("caddy", Unpacked("caddy")),
    tool("chromium", Debian("chromium chromium-headless-shell")),
    tool("composer", Debian("composer")),
    tool("devise", Debian("ruby-devise")).probed("ruby", &["-e", "gem 'devise'"], ""),
    tool("docker-compose", Conda("docker-compose")),
    tool("etcd", Conda("etcd")),
    FIREFOX,
    GO,
    tool("helm", Conda("kubernetes-helm")),
    tool("java", Conda("openjdk=25")).probed("java", JAVA_PROBE, "25"),
    tool("kube-apiserver", Conda("kubernetes-server")),
    tool("laravel", Debian(LARAVEL_PACKAGES)).probed("php", &["-r", LARAVEL_PROBE], "8"),
    tool("mariadb", Unpacked("mariadb-server")).probed("mariadbd", VERSION, ""),
    tool("maven", Manual("install Maven")).probed("mvn", MAVEN_PROBE, "3.10"),
    tool("mdbook", Conda("mdbook")).probed("mdbook", VERSION, "0.5"),
    tool("minio", Conda("minio-server")),
    tool("mysql", Conda("mysql-server=8.4")).probed("mysqld", VERSION, ""),
    NATS,
    tool("nginx", Unpacked("nginx")),
    tool("node", Manual("install Node.js with npm")).probed("node", VERSION, "26"),
    tool("npm", Manual("install Node.js with npm")),
    tool("pgbouncer", Unpacked("pgbouncer")),
    tool("phpcs", Debian("php-codesniffer")),
    tool("postgres", Unpacked("postgresql")).probed("initdb", VERSION, "15"),
    tool("promtool", Unpacked("prometheus")),
    tool("pushpin", Unpacked("pushpin")),
    tool("python", Conda("python=3.15")).probed("python3", &["-c", PYTHON_PROBE], "3.15"),
    tool("rails", Debian(RAILS_PACKAGES)).probed("ruby", &["-e", RAILS_PROBE], "6.1"),
    tool("rubocop", Debian("rubocop")),
    tool("seaweedfs", Conda("seaweedfs=4.18")).probed("weed", &[], ""),
    tool("shellcheck", Conda("shellcheck")),
    tool("systemd", Debian("systemd")).probed("systemd-analyze", VERSION, "247"),
    tool("varnish", Unpacked("varnish")).probed("varnishd", &[], ""),
    tool("wordpress", Unpacked("wordpress")).probed("wp-setup", &[], ""),
];

/// What `--matrix` can test with.
pub const MATRIX: &[Tool] = &[
    FIREFOX,
    LARAVEL_CURRENT,
    tool("livewire", Manual("leave it out of `--matrix`")).probed("dist/livewire.js", &[], ""),
    // Its test installs Nuxt itself from npm.
    tool("nuxt", Manual("install Node.js with npm")).probed("node", VERSION, "26"),
    tool("postgres-18", Conda("postgresql=18")).probed("initdb", VERSION, "18"),
    tool("rails-current", Unstable(RAILS_PACKAGES)).probed("ruby", &["-e", RAILS_PROBE], "7.2"),
    tool("webkit", Debian("libwebkit2gtk-4.1-0 xvfb xdotool")).probed("MiniBrowser", &[], ""),
];

const FIREFOX: Tool = tool("firefox", Debian("firefox-esr")).probed("firefox-esr", &[], "");

/// Livewire needs it too.
pub const LARAVEL_CURRENT: Tool =
    tool("laravel-current", Unstable(LARAVEL_PACKAGES)).probed("php", &["-r", LARAVEL_PROBE], "13");

/// Builds NATS and the checker of histories.
pub const GO: Tool = tool("go", Conda("go-nocgo")).probed("go", &["version"], "1.27");

/// Debian's version has no atomic batches.
pub(crate) const NATS: Tool =
    tool("nats", Go(NATS_MODULE)).probed("nats-server", VERSION, "2.12.1");
const NATS_MODULE: &str = "github.com/nats-io/nats-server/v2@v2.15.4";

const VERSION: &[&str] = &["--version"];
/// It needs a kernel that lets this user create namespaces.
const BUBBLEWRAP_PROBE: &[&str] = &["--dev-bind", "/", "/", "true"];
/// Running a source file needs the compiler, which a runtime alone lacks.
const JAVA_PROBE: &[&str] = &["--describe-module", "jdk.compiler"];
/// Batch mode has no colour codes, whose digits would be read as the version.
const MAVEN_PROBE: &[&str] = &["--batch-mode", "--version"];
const PYTHON_PROBE: &str = "import ensurepip, platform; print(platform.python_version())";

const LARAVEL_PACKAGES: &str =
    "php-cli php-laravel-framework php-mysql php-pgsql php-sqlite3 php-curl php-mbstring php-xml";
const LARAVEL_PROBE: &str = "require 'Illuminate/autoload.php'; \
    foreach (['pdo_mysql', 'pdo_pgsql', 'pdo_sqlite', 'curl'] as $name) \
    extension_loaded($name) or exit(1); \
    echo Illuminate\\Foundation\\Application::VERSION;";

/// Not the metapackage `rails`, which needs Debian's own Node.js.
const RAILS_PACKAGES: &str = "ruby-railties ruby-activerecord ruby-actionpack ruby-actionview \
    ruby-actionmailer ruby-activejob ruby-mysql2 ruby-pg ruby-sqlite3 ruby-bundler puma";
const RAILS_PROBE: &str = "puts %w[railties activerecord actionmailer activejob mysql2 pg sqlite3 \
    puma bundler].map { |name| Gem::Specification.find_by_name(name) }.first.version";

/// Finds the tool `name`, as [`Tool::find`] does. Panics if the catalog has no such tool.
pub fn find(name: &str) -> Result<std::path::PathBuf, String> {
    let tool = ALL.iter().chain(MATRIX).find(|tool| tool.name == name);
    tool.unwrap_or_else(|| panic!("{} has no tool `{name}`", file!()))
        .find()
}

const fn tool(name: &'static str, source: Source) -> Tool {
    Tool {
        name,
        program: name,
        source,
        probe: &[],
        version_min: "",
    }
}

impl Tool {
    const fn probed(
        self,
        program: &'static str,
        probe: &'static [&str],
        version_min: &'static str,
    ) -> Self {
        Self {
            program,
            probe,
            version_min,
            ..self
        }
    }
}
