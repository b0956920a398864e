//! Dependencies between the crates of the workspace point down only (`docs/architecture.md`).

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

/// The crates from the bottom up. A crate may depend on those before it.
const LAYERS: &[&str] = &[
    "tidings-mutex",
    "tidings-wire",
    "tidings-feed",
    "tidings-storage",
    "tidings-journal",
    "tidings-broker",
    "tidings-bus",
    "tidings-auth",
    "tidings-quota",
    "tidings-source",
    "tidings-idempotency",
    "tidings-views",
    "tidings-documents",
    "tidings-channels",
    "tidings-holds",
    "tidings-events",
    "tidings-database",
    "tidings-sql",
    "tidings-matcher",
    "tidings-rows",
    "tidings-posted",
    "tidings-recordings",
    "tidings-mutations",
    "tidings-shapes",
    "tidings-row-log",
    "tidings-sqlite",
    "tidings-postgres",
    "tidings-mysql",
    "tidings-bucket",
    "tidings-gate",
    "tidings-volley",
    "tidings-proxy",
    "tidings-http",
    "tidings-sync",
    "tidings-fanout",
    "tidings-webhooks",
    "tidings-pusher",
    "tidings-hold-proxy",
    "tidings-quic",
    "tidings-library",
    "tidings-client",
    "tidings-mcp",
    "tidings-web",
    "tidings-relay",
    "tidings-commands",
    "tidings-server",
    "tidings-tools",
    "tidings-testkit",
    "tidings-bench",
    "xtask",
];

/// Crates of the core, which stay free of runtimes and sockets.
const PURE: &[&str] = &[
    "tidings-mutex",
    "tidings-wire",
    "tidings-feed",
    "tidings-storage",
    "tidings-journal",
    "tidings-idempotency",
    "tidings-broker",
    "tidings-channels",
    "tidings-holds",
    "tidings-quota",
    "tidings-source",
    "tidings-sync",
    "tidings-database",
    "tidings-sql",
    "tidings-matcher",
];

/// What a crate of the core must not name.
const SHELL_ONLY: &[&str] = &[
    "tokio",
    "quinn",
    "hyper",
    "tracing-subscriber",
    "socket2",
    "prometheus-client",
];

#[test]
fn dependencies_point_down() {
    for (name, dependencies) in workspace() {
        let own = layer(&name);
        for dependency in dependencies
            .iter()
            .filter(|name| LAYERS.contains(&name.as_str()))
        {
            assert!(
                layer(dependency) < own,
                "{name} must not depend on {dependency}"
            );
        }
    }
}

#[test]
fn the_core_names_no_runtime_and_no_socket() {
    let workspace = workspace();
    for name in PURE {
        let dependencies = workspace
            .get(*name)
            .unwrap_or_else(|| panic!("{name} is missing"));
        for dependency in dependencies {
            assert!(
                !SHELL_ONLY.contains(&dependency.as_str()),
                "{name} is core and must not depend on {dependency}"
            );
        }
    }
}

#[test]
fn delivery_depends_on_no_source() {
    let workspace = workspace();
    let sources = layer("tidings-source") + 1..layer("tidings-gate");
    let mut reached = vec!["tidings-fanout", "tidings-sync", "tidings-webhooks"];
    while let Some(name) = reached.pop() {
        assert!(!sources.contains(&layer(name)), "delivery reaches {name}");
        let dependencies = workspace[name].iter().map(String::as_str);
        reached.extend(dependencies.filter(|name| LAYERS.contains(name)));
    }
}

#[test]
fn the_modules_of_delivery_and_of_live_queries_have_no_import_cycles() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates");
    let names = "base/source net/http net/sync net/fanout messaging/hold-proxy web live/rows \
        live/posted live/recordings live/mutations";
    for name in names.split(' ') {
        let mut modules: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for entry in fs::read_dir(crates.join(name).join("src")).unwrap() {
            let path = entry.unwrap().path();
            let module = path.file_stem().unwrap().to_string_lossy().into_owned();
            let others = imports(&path).into_iter().filter(|it| *it != module);
            modules.entry(module.clone()).or_default().extend(others);
        }
        while let Some((leaf, _)) = modules
            .iter()
            .find(|(_, uses)| uses.iter().all(|it| !modules.contains_key(it)))
        {
            modules.remove(&leaf.clone());
        }
        assert!(modules.is_empty(), "a cycle in {name}: {modules:?}");
    }
}

/// The top-level modules that the files at `path` import, outside their tests.
fn imports(path: &Path) -> Vec<String> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries
            .flatten()
            .flat_map(|it| imports(&it.path()))
            .collect();
    }
    let text = fs::read_to_string(path).expect("sources are UTF-8");
    let paths = text.split("\nuse crate::").skip(1);
    let heads = paths.filter_map(|rest| rest.split([':', ';']).next());
    let names = heads.flat_map(|head| head.split(['{', ',', '}']));
    names.map(|name| name.trim().to_owned()).collect()
}

fn layer(name: &str) -> usize {
    LAYERS
        .iter()
        .position(|layer| *layer == name)
        .unwrap_or_else(|| panic!("{name} has no layer: add it to LAYERS and the architecture"))
}

/// Every crate of the workspace with its dependencies, those for tests and builds left out.
fn workspace() -> BTreeMap<String, Vec<String>> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version=1", "--no-deps", "--offline"])
        .output()
        .expect("cargo metadata runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    let packages = metadata["packages"]
        .as_array()
        .expect("packages are a list");
    packages
        .iter()
        .map(|package| (text(&package["name"]), dependencies(package)))
        .collect()
}

fn dependencies(package: &serde_json::Value) -> Vec<String> {
    let all = package["dependencies"]
        .as_array()
        .expect("dependencies are a list");
    all.iter()
        .filter(|one| one["kind"].is_null())
        .map(|one| text(&one["name"]))
        .collect()
}

fn text(value: &serde_json::Value) -> String {
    value.as_str().expect("names are text").to_owned()
}
