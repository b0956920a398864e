//! Asks the server that has the data directory what has failed, and what is slow.

use serde_json::Value;

use super::Surroundings;
use super::finding::{Finding, SERVER as SUBJECT};
use super::socket_table::{Transport, owner};
use crate::health;

const LAG_FIX: &str = "none, streaming resumes by itself. To avoid it, keep write transactions \
    short and small";

pub(super) fn examine(around: &Surroundings<'_>, found: &mut Vec<Finding>) {
    let Some(pid) = around.holder else {
        return;
    };
    let admin = around.settings.admin;
    // Another server's report would mislead. Only Linux says who has a port.
    if cfg!(target_os = "linux") && owner(Transport::Tcp, admin.port()) != Some(pid) {
        let text = format!("process {pid} does not listen on {admin}, so its state is unknown");
        let fix = "tidings doctor --admin ADDR   # the address in its banner";
        return found.push(Finding::warn(SUBJECT, text, fix));
    }
    let fetch = |path| -> anyhow::Result<Value> {
        Ok(serde_json::from_slice(&health::fetch(admin, path)?.1)?)
    };
    match fetch("readyz").and_then(|report| Ok((report, fetch("queries")?))) {
        Ok((report, stats)) => {
            found.extend(judge(&report));
            let queries = stats["queries"].as_array().into_iter().flatten();
            found.extend(queries.filter_map(judge_query));
        }
        Err(error) => {
            let text = format!("process {pid} does not report its state: {error:#}");
            let fix = format!("ps -o stat,cmd {pid}   # restart it if it is stuck");
            found.push(Finding::bad(SUBJECT, text, fix));
        }
    }
}

fn judge(report: &Value) -> Vec<Finding> {
    if let Some(phase) = report["phase"].as_str().filter(|phase| *phase != "serving") {
        let fix = "tidings doctor   # retry in a moment";
        let problem = |name: &str| report["sources"][name]["problem"].as_str();
        let cause = ["database", "bus", "documents"]
            .into_iter()
            .find_map(problem);
        return vec![match cause {
            Some(cause) if phase == "starting" => {
                let text = format!("it is waiting to start: {cause}");
                Finding::failure(SUBJECT, &text, "start that service, or correct its address")
            }
            _ => Finding::warn(SUBJECT, format!("it is {phase}"), fix),
        }];
    }
    let components = report["sources"].as_object().into_iter().flatten();
    let failed = components.filter(|(_, state)| state["ready"] == false);
    // An outage of NATS fails several components, each on a stream of its own.
    let mut by_cause: Vec<(&str, Vec<&str>, &str)> = Vec::new();
    for (name, state) in failed {
        let problem = state["problem"].as_str().unwrap_or("no reason is given");
        let cause = problem
            .find("NATS is unavailable")
            .map_or(problem, |at| &problem[at..]);
        match by_cause.iter_mut().find(|(known, ..)| *known == cause) {
            Some((_, names, _)) => names.push(name),
            None => by_cause.push((cause, vec![name.as_str()], problem)),
        }
    }
    let mut findings = Vec::from_iter(by_cause.iter().map(|(_, names, problem)| {
        let verb = if names.len() == 1 { "is" } else { "are" };
        let message = format!("{} {verb} not ready: {problem}", names.join(", "));
        let fix = "correct that, and the server recovers by itself unless its log says otherwise";
        Finding::failure(SUBJECT, &message, fix)
    }));
    if report["memory"]["over"] == true {
        let text = "it is over its memory budget, and refuses new connections";
        let fix = "raise `limits.memory_bytes`, or add nodes";
        findings.push(Finding::bad(SUBJECT, text, fix));
    }
    for (name, warning) in report["warnings"].as_object().into_iter().flatten() {
        findings.extend(warning.as_str().map(|text| match name.as_str() {
            "lag" => Finding::warn(SUBJECT, text, LAG_FIX),
            _ => Finding::advice(SUBJECT, text),
        }));
    }
    for (name, error) in report["failing_webhooks"].as_object().into_iter().flatten() {
        let text = format!("{name} is failing: {}", error.as_str().unwrap_or_default());
        let fix = format!(
            "correct that, and it resumes by itself; if the receiver accepts other requests but \
             never this one, run `tidings webhooks skip {name}`"
        );
        findings.push(Finding::failure("webhooks", &text, &fix));
    }
    if findings.is_empty() {
        findings.push(Finding::ok(SUBJECT, "every component is ready"));
    }
    findings
}

/// The worst that has happened to a query in the last five minutes.
fn judge_query(stats: &Value) -> Option<Finding> {
    let id = stats["name"].as_str()?;
    // A backend chooses the title, so it is quoted and escaped.
    let title = stats["title"].as_str();
    let name = title.map_or_else(|| id.to_owned(), |title| format!("{title:?} ({id})"));
    let recent = |key: &str| stats["recent"][key].as_u64().filter(|count| *count > 0);
    let text = if let Some(count) = recent("failures") {
        let cause = stats["last_error"]["message"].as_str()?;
        format!("{name} is failing: {count} results ended in five minutes, the last with: {cause}")
    } else if let Some(count @ 1..) = stats["lagging"]["slowed"].as_u64() {
        format!("{name} is slowed: the reads of {count} results wait for `database.read_budget`")
    } else if let Some(count) = recent("wide_commits") {
        let tables = stats["tables"].as_object()?.iter();
        let (table, totals) = tables.max_by_key(|(_, table)| table["wide_commits"].as_u64())?;
        let unlisted = totals["unlisted"].as_str();
        let cause = unlisted.map_or_else(|| format!("`{table}` is not narrowed"), str::to_owned);
        format!(
            "{name} is costly: {count} commits in five minutes each caused a read of nearly all \
             its results, because {cause}"
        )
    } else {
        let count = recent("slow_reads")?;
        format!("{name} is slow: {count} reads in five minutes exceeded `database.slow_read_ms`")
    };
    let fix = format!("open {id} in the console, at /console/queries");
    Some(Finding::warn("queries", text, fix))
}
