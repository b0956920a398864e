//! One thing that was looked at: how it is, and the command that mends it.

use std::fmt::Write;

use serde_json::json;

/// The subject of what a running server reports about itself.
pub const SERVER: &str = "server";

/// How a thing is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// As it should be.
    Ok,
    /// It works, and somebody should know.
    Warn,
    /// A server can't start, can't be reached or loses something.
    Bad,
}

/// One thing that was looked at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How serious it is.
    pub level: Level,
    subject: &'static str,
    text: String,
    /// What to type, unless all is well.
    mend: Option<String>,
}

impl Finding {
    /// A check that has passed.
    pub fn ok(subject: &'static str, text: impl Into<String>) -> Self {
        Self {
            level: Level::Ok,
            subject,
            text: text.into(),
            mend: None,
        }
    }

    /// A warning, with its fix.
    pub fn warn(subject: &'static str, text: impl Into<String>, mend: impl Into<String>) -> Self {
        Self {
            level: Level::Warn,
            mend: Some(mend.into()),
            ..Self::ok(subject, text)
        }
    }

    /// A warning from a message of the form `CAUSE; FIX`.
    pub fn advice(subject: &'static str, message: &str) -> Self {
        let (text, fix) = message.split_once("; ").unwrap_or((message, ""));
        Self::warn(subject, text, fix)
    }

    /// A failure from a message of the form `CAUSE; FIX`, or `CAUSE` alone.
    pub fn failure(subject: &'static str, message: &str, default_fix: &str) -> Self {
        let (text, fix) = message.split_once("; ").unwrap_or((message, default_fix));
        Self::bad(subject, text, fix)
    }

    /// A failure, with its fix.
    pub fn bad(subject: &'static str, text: impl Into<String>, mend: impl Into<String>) -> Self {
        Self {
            level: Level::Bad,
            ..Self::warn(subject, text, mend)
        }
    }
}

impl Level {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Bad => "BAD",
            Self::Ok => "OK",
            Self::Warn => "WARN",
        }
    }
}

/// Puts the worst findings last, where a terminal shows them, and reports each cause once: the
/// running server's failure is dropped if a later check has found the same.
pub fn arrange(findings: &[Finding]) -> Vec<Finding> {
    let is_repeated = |index: usize, finding: &Finding| {
        let mut later = findings[index + 1..].iter();
        finding.subject == SERVER
            && later.any(|other| other.level >= Level::Warn && finding.text.ends_with(&other.text))
    };
    let numbered = findings.iter().enumerate();
    let unique = numbered.filter(|(index, finding)| !is_repeated(*index, finding));
    let mut arranged = Vec::from_iter(unique.map(|(_, finding)| finding.clone()));
    arranged.sort_by_key(|finding| finding.level);
    arranged
}

/// A line for each finding, and one below it for what mends it.
pub fn as_lines(findings: &[Finding]) -> String {
    let mut text = String::new();
    for finding in findings {
        let (level, subject) = (finding.level.as_str(), finding.subject);
        // Writing to a string can't fail.
        let _ = writeln!(text, "{level:<4}  {subject:<11}  {}", finding.text);
        if let Some(mend) = &finding.mend {
            let indented = mend.replace('\n', &format!("\n{:24}", ""));
            let _ = writeln!(text, "{:19}fix: {indented}", "");
        }
    }
    text
}

/// One object with all findings.
pub fn as_json(findings: &[Finding]) -> String {
    let each = findings.iter().map(|finding| {
        json!({
            "level": finding.level.as_str().to_lowercase(),
            "subject": finding.subject,
            "text": finding.text,
            "mend": finding.mend,
        })
    });
    let healthy = findings.iter().all(|finding| finding.level != Level::Bad);
    let all = json!({ "healthy": healthy, "findings": each.collect::<Vec<_>>() });
    format!("{all}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_is_reported_once_and_the_worst_last() {
        let refused = Finding::failure("database", "refused; correct it", "retry");
        let full = Finding::failure("server", "storage is not ready: full", "retry");
        let clock = Finding::ok("clock", "full");
        let findings = [
            Finding::failure("server", "database is not ready: refused; correct it", ""),
            full.clone(),
            refused.clone(),
            clock.clone(),
        ];
        assert_eq!(refused, Finding::bad("database", "refused", "correct it"));
        assert_eq!(arrange(&findings), [clock, full, refused]);
    }

    #[test]
    fn a_line_says_how_it_is_and_the_next_one_what_mends_it() {
        let findings = [
            Finding::ok("clock", "plausible"),
            Finding::bad("ports", "taken", "kill 7"),
        ];
        assert_eq!(
            as_lines(&findings),
            "OK    clock        plausible\n\
             BAD   ports        taken\n                   fix: kill 7\n"
        );
        let json = as_json(&findings);
        assert!(json.contains("\"healthy\":false"), "{json}");
        assert!(json.contains("\"mend\":null"), "{json}");
    }
}
