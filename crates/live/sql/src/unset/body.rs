//! Evaluates the body of a SQL or PL/pgSQL function along each of its paths.

use database::Dialect;

use super::{Evaluator, Term, Variables, name_at};
use crate::text::Text;

/// A statement, or a part of a compound one, with its expression in SQL.
enum Step {
    Begin,
    If(String),
    Elsif(String),
    Else,
    /// The start of an exception handler.
    Handler,
    End,
    Assign(String, String),
    Return(String),
}

impl Evaluator<'_> {
    pub(super) fn body(&mut self, source: &str) -> Term {
        let text = Text::new(source, Dialect::Postgres).ok();
        let Some(steps) = text.as_ref().and_then(steps) else {
            return self.opaque(source, &Variables::new());
        };
        let mut result = self.run(&steps, Variables::new());
        if self.opaque(source, &Variables::new()).is_independent() {
            return if result.is_claim() {
                result
            } else {
                Term::Unrelated
            };
        }
        // The missing setting can raise an error, before or after any assignment.
        let variables = Variables::from_iter(steps.iter().filter_map(|step| match step {
            Step::Assign(name, _) => Some((name.clone(), Term::Unknown)),
            _ => None,
        }));
        for (index, step) in steps.iter().enumerate() {
            if matches!(step, Step::Handler) {
                let handled = self.run(&steps[index + 1..], variables.clone());
                result = match (result, self.fallback(handled)) {
                    (claim, Term::Null) | (Term::Null, claim) if claim.is_claim() => claim,
                    (result, handled) => result.either(handled),
                };
            }
        }
        result
    }

    fn run(&mut self, mut steps: &[Step], mut variables: Variables) -> Term {
        while let [step, rest @ ..] = steps {
            steps = rest;
            match step {
                Step::Begin | Step::End => {}
                Step::If(condition) => return self.run_if(condition, rest, variables),
                Step::Elsif(_) | Step::Else | Step::Handler => steps = after_branch(rest),
                Step::Assign(name, sql) => {
                    let term = self.sql(sql, &variables);
                    variables.insert(name.clone(), term);
                }
                Step::Return(sql) => return self.sql(sql, &variables),
            }
        }
        Term::Unknown
    }

    fn run_if(&mut self, condition: &str, steps: &[Step], variables: Variables) -> Term {
        self.nested(|this| {
            let condition = this.sql(condition, &variables);
            let then = this.run(steps, variables.clone());
            let otherwise = match after_branch(steps) {
                [Step::Elsif(next), rest @ ..] => this.run_if(next, rest, variables),
                [_, rest @ ..] => this.run(rest, variables),
                [] => Term::Unknown,
            };
            this.branch(&condition, then, otherwise)
        })
    }
}

/// Skips to the next branch or the end of the current compound statement.
fn after_branch(steps: &[Step]) -> &[Step] {
    let mut depth = 0;
    for (index, step) in steps.iter().enumerate() {
        match step {
            Step::Elsif(_) | Step::Else | Step::Handler | Step::End if depth == 0 => {
                return &steps[index..];
            }
            Step::Begin | Step::If(_) => depth += 1,
            Step::End => depth -= 1,
            _ => {}
        }
    }
    &[]
}

/// Returns `None` if the body has any other statement, such as a loop.
fn steps(text: &Text) -> Option<Vec<Step>> {
    // These have effects that no step stands for.
    if text.has_keyword("alias|cursor|found|set_config") || text.has_keyword("return next|query") {
        return None;
    }
    let sql = |start: usize, end: usize| (start < end).then(|| text.slice(start..end).to_string());
    let has_placeholder = (0..text.len()).any(|index| text.input(index).is_some());
    let mut declared = Vec::new();
    let mut steps = Vec::new();
    let mut is_declaring = text.is(0, "declare");
    let mut start = usize::from(is_declaring);
    while start < text.len() {
        let first = |words: &str| text.level(start).find(|index| text.is(*index, words));
        let end = first(";").unwrap_or_else(|| text.len());
        let find = |words: &str| first(words).filter(|index| *index < end);
        let word = name_at(text, start)?;
        let (step, last) = match &*word {
            "begin" => (
                Step::Begin,
                start + usize::from(text.is(start + 1, "atomic")),
            ),
            _ if is_declaring => {
                let value = find(":=|=|default").and_then(|operator| sql(operator + 1, end));
                (
                    Step::Assign(word, value.unwrap_or_else(|| "NULL".to_owned())),
                    end,
                )
            }
            "if" => (Step::If(sql(start + 1, find("then")?)?), find("then")?),
            "elseif" | "elsif" => (Step::Elsif(sql(start + 1, find("then")?)?), find("then")?),
            "else" => (Step::Else, start),
            "exception" | "when" => (Step::Handler, find("then")?),
            "end" => (Step::End, end),
            "return" => (Step::Return(sql(start + 1, end)?), end),
            "raise" if text.is(start + 1, "debug|info|log|notice|warning") => {
                start = end + 1;
                continue;
            }
            "select" => match find("into") {
                Some(into) if into + 2 == end || text.is(into + 2, "from") => {
                    let from = sql(into + 2, end).unwrap_or_default();
                    let query = format!("({} {from})", sql(start, into)?);
                    (Step::Assign(name_at(text, into + 1)?, query), end)
                }
                None if end + 2 >= text.len() => {
                    (Step::Return(format!("({})", sql(start, end)?)), end)
                }
                _ => return None,
            },
            _ if text.is(start + 1, ":=|=") => (Step::Assign(word, sql(start + 2, end)?), end),
            // An error shows no row, so any result is a safe estimate.
            "raise" => (Step::Return("NULL".to_owned()), end),
            _ => return None,
        };
        if let Step::Assign(name, _) = &step {
            if is_declaring {
                declared.push(name.clone());
            } else if has_placeholder && !declared.contains(name) {
                // It changes an argument, which `$1` can name too.
                return None;
            }
        }
        is_declaring &= !matches!(step, Step::Begin);
        steps.push(step);
        start = last + 1;
    }
    Some(steps)
}
