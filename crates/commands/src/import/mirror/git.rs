//! Asks Git whether a text is committed. A switch of branches restores older files on purpose.

use std::io::{Seek, Write};
use std::path::Path;
use std::process::{Command, Stdio};

/// True if a commit of the repository around `file` has `text`. False without Git. It blocks.
pub(super) fn is_committed(file: &Path, text: &[u8]) -> bool {
    find_commit(file, text).is_some_and(|commit| !commit.is_empty())
}

fn find_commit(file: &Path, text: &[u8]) -> Option<String> {
    let git = |arguments: &[&str], input: Stdio| {
        let mut command = Command::new("git");
        command.arg("-C").arg(file.parent()?).args(arguments);
        let output = command.stdin(input).output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        output.status.success().then(|| text.trim().to_owned())
    };
    let mut input = tempfile::tempfile().ok()?;
    input.write_all(text).and_then(|()| input.rewind()).ok()?;
    // The path selects the conversion of line ends.
    let path = format!("--path={}", file.file_name()?.to_str()?);
    let hash = git(&["hash-object", "--stdin", &path], input.into())?;
    let object = format!("--find-object={hash}");
    git(
        &["log", "--all", "-1", "--format=%h", &object],
        Stdio::null(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_commit_on_some_branch_counts() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tea.md");
        let git = |arguments: &str| {
            let mut command = Command::new("git");
            command.args(["-c", "user.name=test", "-c", "user.email=test@localhost"]);
            command
                .current_dir(folder.path())
                .args(arguments.split(' '));
            assert!(command.output().unwrap().status.success(), "{arguments}");
        };
        std::fs::write(&file, "AB\n").unwrap();
        assert!(!is_committed(&file, b"AB\n"));
        git("init");
        git("add tea.md");
        assert!(!is_committed(&file, b"AB\n"));
        git("commit -m append");
        git("switch --orphan other");
        assert!(is_committed(&file, b"AB\n"));
        assert!(!is_committed(&file, b"ABC\n"));
    }
}
