//! Finds the parameters of a posted statement, and the literals that vary with its data.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use database::Dialect;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use sqlparser::tokenizer::Token;

use crate::clock;
use crate::placeholder::BEFORE_EXPRESSION;
use crate::posted::{self, ParamClass};
use crate::text::{Text, string_value};

const COMPARISONS: &str = "=|==|<>|!=|<|<=|>|>=|@>|<@|&&|like|ilike|glob";

/// The parser refuses brackets that are nested more deeply, and each level costs us a pass.
const NESTING_MAX: usize = 100;

/// The type of a literal. Of two numbers in a list, the greater type is that of both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Literal {
    /// An integer of 32 bits.
    Integer,
    /// An integer of 64 bits.
    BigInteger,
    /// Any other number. Its value is its spelling.
    Decimal,
    /// A string, whose type depends on its use, like that of a parameter.
    String,
    /// In Postgres, `true` or `false`.
    Boolean,
    /// In MySQL, a binary string.
    Bytes,
}

impl Literal {
    pub(super) const fn class(self) -> ParamClass {
        match self {
            Self::Integer | Self::BigInteger | Self::Boolean => ParamClass::Integer,
            Self::Decimal | Self::String => ParamClass::Text,
            Self::Bytes => ParamClass::Bytes,
        }
    }

    /// The type that Postgres gives it wherever it is.
    pub(crate) const fn postgres_type(self) -> Option<&'static str> {
        match self {
            Self::Integer => Some("int4"),
            Self::BigInteger => Some("int8"),
            Self::Decimal => Some("numeric"),
            Self::Boolean => Some("bool"),
            Self::Bytes | Self::String => None,
        }
    }

    /// The type of a list that has both.
    pub(super) fn common(self, other: Self) -> Option<Self> {
        let widest = self.max(other);
        (self == other || widest <= Self::Decimal).then_some(widest)
    }
}

pub(super) enum Value {
    /// An index into the author's parameters.
    Param(usize),
    Literal(Literal, Json),
}

/// A posted statement, and its parameters.
pub(super) struct Reader<'a> {
    pub(super) text: Text,
    pub(super) params: &'a [Json],
    /// The index of the parameter at each position that has one.
    pub(super) placeholders: BTreeMap<usize, usize>,
}

impl<'a> Reader<'a> {
    /// Fails with `cause; fix` if the statement is malformed, or does not fit `params`.
    pub(super) fn new(sql: &str, params: &'a [Json], dialect: Dialect) -> Result<Self, String> {
        // The tokenizer's own message can quote a value.
        const MALFORMED: &str = "Tidings cannot read its quotes or brackets; write it another way";
        let text = Text::unlimited(sql.trim_start_matches('\u{feff}'), dialect);
        let text = text.map_err(|_| MALFORMED)?;
        let placeholders = posted::placeholders(&text, params.len()).map_err(
            |_| "its placeholders do not fit its `params`; send one value for each placeholder",
        )?;
        let mut depth = 0_usize;
        for lexeme in &text.lexemes {
            match lexeme.token {
                Token::LParen | Token::LBracket if depth < NESTING_MAX => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.checked_sub(1).ok_or(MALFORMED)?,
                Token::LParen | Token::LBracket => {
                    return Err(format!(
                        "it has over {NESTING_MAX} levels of brackets; flatten it"
                    ));
                }
                Token::SemiColon => return Err("it has several statements; run each alone".into()),
                _ => {}
            }
        }
        if depth > 0 {
            return Err(MALFORMED.into());
        }
        Ok(Self {
            text,
            params,
            placeholders,
        })
    }

    /// The class of a parameter outside OFFSET, where 0 is an integer like any other.
    pub(super) fn class(&self, index: usize) -> ParamClass {
        match ParamClass::of(&self.params[index]) {
            ParamClass::Zero => ParamClass::Integer,
            class => class,
        }
    }

    /// The class of a parameter that is an OFFSET. On Postgres, Prisma sends 0 as a string.
    pub(super) fn offset_class(&self, index: usize) -> ParamClass {
        let value = &self.params[index];
        if value == "0" && !self.text.dialect.has_dynamic_types() {
            return ParamClass::Zero;
        }
        ParamClass::of(value)
    }

    /// The value that starts at `position`, and the position after it.
    pub(super) fn value(&self, position: usize) -> Option<(Value, usize)> {
        if let Some(index) = self.placeholders.get(&position) {
            return Some((Value::Param(*index), position + 1));
        }
        let ((literal, json), end) = self.literal(position)?;
        Some((Value::Literal(literal, json), end))
    }

    /// The literals that are compared with something, or count rows.
    pub(super) fn variable_literals(&self) -> Vec<(Range<usize>, (Literal, Json))> {
        let text = &self.text;
        let bounds = range_bounds(text);
        let variable = |start: usize| {
            let (literal, end) = self.literal(start)?;
            let is_variable = bounds.contains(&start)
                || is_compared(text, start..end)
                || is_row_count(text, start, &literal.1);
            is_variable.then_some((start..end, literal))
        };
        (0..text.len()).filter_map(variable).collect()
    }

    /// The strings that are times of day with their dates, wherever they are. One that follows the
    /// name of its type has the position of that name.
    pub(super) fn timestamps(&self) -> Vec<(Range<usize>, (Literal, Json))> {
        let timestamp = |position: usize| {
            let (literal, end) = self.literal(position)?;
            let has_type = self.text.follows(position, "timestamp|timestamptz");
            let is_timestamp = literal.1.as_str().is_some_and(clock::is_timestamp);
            // Only Postgres can give a parameter that type.
            let must_stay = self.text.follows(position, "zone")
                || has_type && matches!(self.text.dialect, Dialect::Mysql);
            (is_timestamp && !must_stay).then(|| (position - usize::from(has_type)..end, literal))
        };
        (0..self.text.len()).filter_map(timestamp).collect()
    }

    /// The starts of those `candidates` that must stay, because Postgres matches an expression of
    /// GROUP BY or DISTINCT with its copies by their text.
    pub(super) fn repeated<'r>(
        &self,
        candidates: impl Iterator<Item = &'r Range<usize>> + Clone,
    ) -> BTreeSet<usize> {
        let text = &self.text;
        let has_distinct = text.has_keyword("distinct");
        let clauses = Vec::from_iter((0..text.len()).filter_map(|start| {
            if text.is(start, "distinct on (") {
                return Some(start..text.level_end(start + 3));
            }
            let is_matched =
                text.is(start, "group by") || has_distinct && text.is(start, "order by");
            is_matched.then(|| start..self.clause_end(start + 2))
        }));
        let spelling = |range: &Range<usize>| {
            let lexemes = text.lexemes[range.clone()].iter();
            Vec::from_iter(lexemes.map(|lexeme| &*lexeme.spelling))
        };
        let is_in_clause =
            |range: &&Range<usize>| clauses.iter().any(|clause| clause.contains(&range.start));
        let matched = BTreeSet::from_iter(candidates.clone().filter(is_in_clause).map(spelling));
        let repeated =
            candidates.filter(|range| !matched.is_empty() && matched.contains(&spelling(range)));
        repeated.map(|range| range.start).collect()
    }

    /// The end of the WHERE clause, or of a later one, that continues at `start`.
    pub(super) fn clause_end(&self, start: usize) -> usize {
        const CLAUSES: &str = "group|having|window|order|limit|offset|fetch|union|intersect|except";
        let mut level = self.text.level(start);
        level
            .find(|position| self.text.is_keyword(*position, CLAUSES))
            .unwrap_or_else(|| self.text.level_end(start))
    }

    fn literal(&self, position: usize) -> Option<((Literal, Json), usize)> {
        let text = &self.text;
        let has_sign = *text.token(position) == Token::Minus;
        let last = position + usize::from(has_sign);
        let spelling = &text.lexemes.get(last)?.spelling;
        let literal = match text.token(last) {
            Token::Number(..) if has_sign => number(&format!("-{spelling}"))?,
            Token::Number(..) => number(spelling)?,
            _ if has_sign => return None,
            Token::SingleQuotedString(quoted) => {
                let string = string_value(quoted, text.dialect);
                // Planning must see a word such as `today`.
                if clock::is_relative(&string, text.dialect) {
                    return None;
                }
                (Literal::String, string.into())
            }
            Token::HexStringLiteral(digits) => match text.dialect {
                Dialect::Mysql => (Literal::Bytes, bytes(digits)?),
                Dialect::Postgres | Dialect::Sqlite => return None,
            },
            Token::Word(_) if text.dialect.has_booleans() && text.is(last, "true|false") => {
                (Literal::Boolean, text.is(last, "true").into())
            }
            _ => return None,
        };
        Some((literal, last + 1))
    }
}

/// Returns `None` for a spelling that its value would not reproduce, such as `007` or `0x10`.
fn number(spelling: &str) -> Option<(Literal, Json)> {
    let Ok(integer) = spelling.parse::<i64>() else {
        let is_decimal = spelling.parse::<f64>().is_ok();
        return is_decimal.then(|| (Literal::Decimal, spelling.into()));
    };
    // The sign is an operator, so a cast applies to the digits alone.
    let literal = match i32::try_from(integer.checked_abs()?) {
        Ok(_) => Literal::Integer,
        Err(_) => Literal::BigInteger,
    };
    (integer.to_string() == spelling).then(|| (literal, integer.into()))
}

/// The parameter with these hexadecimal digits.
fn bytes(digits: &str) -> Option<Json> {
    let byte = |start: usize| u8::from_str_radix(digits.get(start..start + 2)?, 16).ok();
    let bytes: Vec<u8> = (0..digits.len())
        .step_by(2)
        .map(byte)
        .collect::<Option<_>>()?;
    Some(json!({"$bytes": STANDARD.encode(bytes)}))
}

/// True for the literal of `a = 1`, `a LIKE lower('b%')` or `1 = a`, but not of `1 = 1`.
fn is_compared(text: &Text, Range { start, end }: Range<usize>) -> bool {
    let operand = start - 2 * usize::from(text.follows(start, "lower|upper ("));
    let is_null_safe = match text.dialect {
        Dialect::Mysql => text.follows(operand, "<=>"),
        Dialect::Postgres | Dialect::Sqlite => false,
    };
    if text.follows(operand, COMPARISONS) || is_null_safe {
        let other = operand.saturating_sub(2);
        let is_value = !matches!(text.token(other), Token::Word(_) | Token::RParen);
        return !(is_value && text.follows(other, BEFORE_EXPRESSION));
    }
    text.follows(start, BEFORE_EXPRESSION)
        && text.is(end, COMPARISONS)
        && matches!(text.token(end + 1), Token::Word(_))
}

/// The positions of both bounds of each BETWEEN, other than that of a window's frame.
fn range_bounds(text: &Text) -> BTreeSet<usize> {
    let is_test = |position: &usize| {
        text.is(*position, "between") && !text.follows(*position, "rows|range|groups")
    };
    let bounds = (0..text.len()).filter(is_test).filter_map(|between| {
        let and = text.level(between).find(|next| text.is(*next, "and"))?;
        Some([between + 1, and + 1])
    });
    bounds.flatten().collect()
}

/// False for `OFFSET 0` and a subquery's `LIMIT 1`, which allow better plans than other counts.
fn is_row_count(text: &Text, position: usize, value: &Json) -> bool {
    let follows = |pattern| text.follows(position, pattern);
    match value.as_u64() {
        None => false,
        Some(0) if text.is_offset(position) => false,
        Some(1) if follows("limit") && text.is(position + 1, ")") => false,
        Some(_) => follows("limit|offset") || follows("limit * ,") || follows("fetch first|next"),
    }
}
