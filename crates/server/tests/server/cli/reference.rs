//! The manual's page of commands is the binary's help, so a diff shows a removed flag.

use std::collections::BTreeMap;
use std::env;

use testkit::manual::assert_parts;

use super::{code, stdout, tidings_in};

#[test]
fn the_manual_has_the_help_of_every_command() {
    let parts = BTreeMap::from([("commands", sections("tidings"))]);
    assert_parts("reference/commands.md", parts);
}

/// A section for `command` and each of its subcommands.
fn sections(command: &str) -> String {
    let names = Vec::from_iter(command.split(' ').skip(1));
    let mut tidings = tidings_in(&env::temp_dir());
    // The help shows the values of environment variables.
    let output = tidings
        .env_clear()
        .arg("help")
        .args(&names)
        .output()
        .unwrap();
    assert_eq!(code(&output), 0, "{output:?}");
    let help = stdout(&output);
    let heading = if names.len() > 1 { "###" } else { "##" };
    let mut text = format!("{heading} {command}\n\n```text\n{help}```\n");
    let listing = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let entries = listing.map_while(|line| line.strip_prefix("  ")?.split(' ').next());
    for name in entries.filter(|name| !["", "help"].contains(name)) {
        text += "\n";
        text += &sections(&format!("{command} {name}"));
    }
    text
}
