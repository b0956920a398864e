//! Reads `.env` files, in the syntax that the dotenv libraries of Node, PHP, Python and Ruby share.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// Why the application may get another value for a variable.
#[derive(Clone)]
pub(super) struct Doubt {
    pub(super) cause: String,
    /// True if only the password of a URL can differ, which cannot select another database.
    pub(super) is_about_password: bool,
}

/// The variables of one file.
#[derive(Default)]
pub(crate) struct Variables {
    values: BTreeMap<String, String>,
    /// By variable.
    doubts: BTreeMap<String, Doubt>,
    /// The same for the value that is being parsed.
    current_doubt: Option<Doubt>,
    /// The files that some frameworks prefer to this one.
    overrides: Vec<(&'static str, Self)>,
}

impl Variables {
    /// Returns `None` for anything but a readable file. Reading a named pipe could block.
    /// `overrides` names files in the same directory.
    pub(crate) fn read(path: &Path, overrides: &[&'static str]) -> Option<Self> {
        let bytes = path.is_file().then(|| fs::read(path).ok())??;
        let mut variables = Self::default();
        for name in overrides {
            let file = Self::read(&path.with_file_name(name), &[]);
            variables.overrides.extend(file.map(|file| (*name, file)));
        }
        variables.parse(&decode(&bytes));
        Some(variables)
    }

    /// Why frameworks would expand the value of `name` differently.
    pub(super) fn doubt_about(&self, name: &str) -> Option<Doubt> {
        let mut doubt = self.doubts.get(name)?.clone();
        doubt.cause = format!("{name} uses {}", doubt.cause);
        Some(doubt)
    }

    /// The value of `name`, unless it is empty.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let value = self.values.get(name).map(String::as_str);
        value.filter(|value| !value.is_empty())
    }

    fn parse(&mut self, text: &str) {
        let mut rest = text;
        while !rest.is_empty() {
            let (line, next_lines) = split_line(rest);
            let assignment = line.split_once('=');
            let Some((name, _)) = assignment.filter(|(name, _)| !name.contains('#')) else {
                rest = next_lines;
                continue;
            };
            let (value, after) = self.value(&rest[name.len() + 1..]);
            let name = name.trim();
            let name = name.strip_prefix("export ").unwrap_or(name).trim();
            self.values.insert(name.to_owned(), value);
            match self.current_doubt.take() {
                Some(doubt) => self.doubts.insert(name.to_owned(), doubt),
                None => self.doubts.remove(name),
            };
            rest = after;
        }
    }

    /// Returns the value at the start of `text`, and the lines after it. Quotes can span lines.
    fn value<'a>(&mut self, text: &'a str) -> (String, &'a str) {
        let start = text.trim_start_matches(|blank: char| blank.is_whitespace() && blank != '\n');
        let quote = start.chars().next().filter(|first| "\"'`".contains(*first));
        if let Some(quote) = quote
            && let Some((value, after)) = self.quoted(&start[1..], quote)
        {
            return (value, split_line(after).1);
        }
        let (line, next_lines) = split_line(text);
        let comments = line.match_indices('#').map(|(at, _)| at);
        let mut comments = comments.filter(|at| line[..*at].ends_with([' ', '\t']));
        let value = &line[..comments.next().unwrap_or(line.len())];
        (self.expand(value.trim()), next_lines)
    }

    /// Returns the value up to the closing `quote`, and the text after that.
    fn quoted<'a>(&mut self, text: &'a str, quote: char) -> Option<(String, &'a str)> {
        if quote != '"' {
            let (value, after) = text.split_once(quote)?;
            return Some((value.to_owned(), after));
        }
        let mut value = String::new();
        let mut rest = text;
        loop {
            let (plain, special) = rest.split_at(rest.find(['"', '\\'])?);
            value += &self.expand(plain);
            rest = &special[1..];
            if special.starts_with('"') {
                return Some((value, rest));
            }
            if rest.starts_with(['"', '\\', '$']) {
                value += &rest[..1];
                rest = &rest[1..];
            } else {
                value.push('\\');
            }
        }
    }

    /// Replaces `${NAME}` and `${NAME:-DEFAULT}`. As in those libraries, the environment wins.
    fn expand(&mut self, text: &str) -> String {
        for (at, _) in text.match_indices('$') {
            let (before, after) = (&text[..at], &text[at + 1..]);
            let reference = after.split('$').next().unwrap_or_default();
            let Some(mut doubt) = self.doubt(reference) else {
                continue;
            };
            doubt.is_about_password |= is_in_password(&self.substitute(before), after);
            let earlier = self.current_doubt.take();
            self.current_doubt = earlier
                .filter(|earlier| !earlier.is_about_password)
                .or(Some(doubt));
        }
        self.substitute(text)
    }

    fn substitute(&self, text: &str) -> String {
        let mut expanded = String::new();
        let mut rest = text;
        while let Some((before, reference)) = rest.split_once("${")
            && let Some((reference, after)) = reference.split_once('}')
        {
            let (name, default) = reference.split_once(":-").unwrap_or((reference, ""));
            let inherited = std::env::var(name).ok();
            let own = self.get(name);
            expanded += before;
            expanded += inherited.as_deref().or(own).unwrap_or(default);
            rest = after;
        }
        expanded + rest
    }

    /// Why frameworks disagree about `reference`, which is the text after a `$`.
    fn doubt(&self, reference: &str) -> Option<Doubt> {
        let doubt = |cause| Doubt {
            cause,
            is_about_password: false,
        };
        let braced = reference
            .strip_prefix('{')
            .and_then(|text| text.split_once('}'));
        let text = braced.map_or(reference, |(inside, _)| inside);
        let name = text
            .split(|next: char| !next.is_alphanumeric() && next != '_')
            .next()?;
        let is_inherited = std::env::var_os(name).is_some();
        let own = self.values.get(name);
        let preferred = self
            .overrides
            .iter()
            .find_map(|(file, other)| Some((file, other.values.get(name)?)));
        if braced.is_none() {
            // Anything else can be part of a password.
            let is_variable = is_inherited || own.is_some() || preferred.is_some();
            return is_variable
                .then(|| doubt(format!("${name}, which only some frameworks expand")));
        }
        match preferred {
            _ if is_inherited => None,
            Some((file, value)) if own != Some(value) => {
                Some(doubt(format!("${{{name}}}, which {file} overrides")))
            }
            _ if own.is_none() && text == name => {
                Some(doubt(format!("${{{name}}}, which no earlier line sets")))
            }
            _ => self.doubts.get(name).cloned(),
        }
    }
}

/// True if the password of a URL is what stands between `before` and `after`.
fn is_in_password(before: &str, after: &str) -> bool {
    let Some((_, rest)) = before.split_once("://") else {
        return false;
    };
    let follows_user = rest.contains(':') && !rest.contains(['/', '@']);
    let precedes_host = after
        .split('/')
        .next()
        .is_some_and(|text| text.contains('@'));
    let parameter = rest.rsplit_once(['?', '&']);
    follows_user && precedes_host
        || parameter.is_some_and(|(_, pair)| pair.starts_with("password="))
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Returns the text with `\n` as its line ending. Windows PowerShell saves UTF-16.
fn decode(bytes: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units = bytes.as_chunks().0.iter().copied().map(unit);
        String::from_utf16_lossy(&Vec::from_iter(units))
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    text.replace('\u{feff}', "")
}
