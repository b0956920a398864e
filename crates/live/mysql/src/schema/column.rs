//! What a column's declaration says about its values and their comparison.

use database::{Column, Comparison, Type};

/// The collations that make no two printable ASCII characters equal, except for their case. Those
/// of a language can: `roman_ci` equates `i` and `j`.
const FOLDING_COLLATIONS: [&str; 12] = [
    "bin",
    "nopad_bin",
    "0900_bin",
    "general_ci",
    "general_nopad_ci",
    "unicode_ci",
    "unicode_520_ci",
    "0900_ai_ci",
    "0900_as_ci",
    "0900_as_cs",
    "uca1400_ai_ci",
    "uca1400_as_ci",
];

/// How to interpret a column's bytes in the binary log, which says only how long they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Signed,
    Unsigned,
    Float,
    Utf8,
    Latin1,
    /// The log drops the trailing zeros of a `BINARY`, which has this length.
    Binary {
        len_min: usize,
    },
    Enum(Vec<String>),
    Time,
    /// MariaDB's own type.
    Uuid,
    /// The column is not captured.
    Unknown,
}

/// A row of `information_schema.columns`.
pub(super) struct Declaration {
    pub(super) name: String,
    /// Such as `int`.
    pub(super) data_type: String,
    /// Such as `int(10) unsigned`.
    pub(super) column_type: String,
    pub(super) collation: String,
    pub(super) is_nullable: bool,
    /// Such as `VIRTUAL GENERATED INVISIBLE`.
    pub(super) extra: String,
}

impl Declaration {
    /// True if `SELECT *` omits it.
    pub(super) fn is_invisible(&self) -> bool {
        self.extra.contains("INVISIBLE")
    }

    pub(super) fn to_column(&self) -> Column {
        let (charset, rules) = self.collation.split_once('_').unwrap_or_default();
        // This default of `latin1` has special rules only beyond ASCII.
        let folds =
            FOLDING_COLLATIONS.contains(&rules) || (charset, rules) == ("latin1", "swedish_ci");
        let text_comparison = match folds {
            true => Comparison::Folded,
            false => Comparison::None,
        };
        let (kind, comparison) = match self.stored_encoding() {
            Encoding::Signed | Encoding::Unsigned => (Type::Int, Comparison::Order),
            Encoding::Float => (Type::Float, Comparison::None),
            Encoding::Utf8 | Encoding::Latin1 => (Type::Text, text_comparison),
            Encoding::Binary { .. } => (Type::Other, Comparison::Equality),
            Encoding::Enum(_) => (Type::Enum, text_comparison),
            Encoding::Time => (Type::Time, Comparison::Order),
            Encoding::Uuid => (Type::Uuid, Comparison::Equality),
            Encoding::Unknown if self.data_type == "json" => (Type::Json, Comparison::None),
            Encoding::Unknown => (Type::Other, Comparison::None),
        };
        Column {
            name: self.name.clone(),
            kind,
            type_name: self.data_type.clone(),
            is_nullable: self.is_nullable,
            is_captured: self.encoding() != Encoding::Unknown,
            is_set_on_update: self.extra.to_lowercase().contains("on update"),
            comparison,
            collation: Some(self.collation.clone()).filter(|name| !name.is_empty()),
        }
    }

    /// True if a value of `other` can stand for the equal values of this column. InnoDB compares
    /// stored bytes, which differ from the values for an enum with other labels or a padded `char`.
    pub(super) fn compares_like(&self, other: &Self) -> bool {
        let encoding = self.encoding();
        let is_exact = match encoding {
            Encoding::Unknown | Encoding::Float => false,
            Encoding::Time => self.column_type == other.column_type,
            _ => self.data_type == other.data_type,
        };
        is_exact && encoding == other.encoding() && self.collation == other.collation
    }

    pub(super) fn encoding(&self) -> Encoding {
        // A read computes its value anew, which in MariaDB can depend on the clock.
        match self.extra.contains("VIRTUAL") {
            true => Encoding::Unknown,
            false => self.stored_encoding(),
        }
    }

    fn stored_encoding(&self) -> Encoding {
        let arguments = self.column_type.split_once('(').unwrap_or_default().1;
        let arguments = arguments.rsplit_once(')').unwrap_or_default().0;
        match &*self.data_type {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => {
                match self.column_type.contains("unsigned") {
                    true => Encoding::Unsigned,
                    false => Encoding::Signed,
                }
            }
            "float" | "double" => Encoding::Float,
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => {
                match self.collation.split('_').next() {
                    Some("ascii" | "utf8" | "utf8mb3" | "utf8mb4") => Encoding::Utf8,
                    Some("latin1") => Encoding::Latin1,
                    _ => Encoding::Unknown,
                }
            }
            "binary" => match arguments.parse() {
                Ok(len_min) => Encoding::Binary { len_min },
                Err(_) => Encoding::Unknown,
            },
            "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => {
                Encoding::Binary { len_min: 0 }
            }
            "enum" if self.collation.contains('_') => {
                labels(arguments).map_or(Encoding::Unknown, Encoding::Enum)
            }
            "date" | "datetime" | "timestamp" => Encoding::Time,
            "uuid" => Encoding::Uuid,
            _ => Encoding::Unknown,
        }
    }
}

/// Parses `'a','b'`. Returns `None` if a label is escaped, or may have lost a character that the
/// catalog's character set lacks.
fn labels(list: &str) -> Option<Vec<String>> {
    let labels = list.strip_prefix('\'')?.strip_suffix('\'')?.split("','");
    let is_exact = |label: &str| !label.contains(['\'', '\\', '?']);
    labels
        .map(|label| is_exact(label).then(|| label.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declare(column_type: &str, collation: &str) -> Declaration {
        Declaration {
            name: "a".into(),
            data_type: column_type.split(['(', ' ']).next().unwrap().into(),
            column_type: column_type.into(),
            collation: collation.into(),
            is_nullable: true,
            extra: String::new(),
        }
    }

    #[test]
    fn only_known_collations_are_folded() {
        for (collation, comparison) in [
            ("utf8mb4_0900_ai_ci", Comparison::Folded),
            ("utf8mb4_bin", Comparison::Folded),
            ("utf8mb4_turkish_ci", Comparison::None),
            ("utf8mb4_tr_0900_ai_ci", Comparison::None),
            ("utf8mb4_swedish_ci", Comparison::None),
            ("utf16_general_ci", Comparison::None),
        ] {
            let column = declare("varchar(9)", collation).to_column();
            assert_eq!(column.comparison, comparison, "{collation}");
        }
    }

    #[test]
    fn a_key_is_comparable_only_with_one_that_is_stored_alike() {
        let bin = |column_type| declare(column_type, "utf8mb4_bin");
        for (own, other, expected) in [
            ("varchar(9)", "varchar(20)", true),
            ("varchar(9)", "char(9)", false),
            ("enum('a','b')", "enum('b','a')", false),
            ("datetime(1)", "datetime(2)", false),
            ("decimal(5,2)", "decimal(5,2)", false),
        ] {
            assert_eq!(bin(own).compares_like(&bin(other)), expected, "{own}");
        }
        assert!(!bin("char(9)").compares_like(&declare("char(9)", "utf8mb4_general_ci")));
    }

    #[test]
    fn an_enum_is_captured_only_if_its_labels_are_certain() {
        let encoding = |column_type| declare(column_type, "utf8mb4_bin").encoding();
        let labels = vec!["a,b".to_owned(), "(c)".to_owned()];
        assert_eq!(encoding("enum('a,b','(c)')"), Encoding::Enum(labels));
        for column_type in ["enum('a'',''b')", "enum('a\\\\b')", "enum('?','b')"] {
            assert_eq!(encoding(column_type), Encoding::Unknown, "{column_type}");
        }
    }
}
