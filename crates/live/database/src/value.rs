//! Column values and their types.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The values of one row, in column order.
pub type Row = Box<[Value]>;

/// How values are parsed from parameters and rendered as JSON.
///
/// The discriminants are part of a query's [identity](crate::identity), and must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// [`Value::Int`], 0 or 1.
    Bool = 0,
    /// [`Value::Int`].
    Int = 1,
    /// [`Value::Float`].
    Float = 2,
    /// [`Value::Text`]. In SQLite, a column with TEXT affinity.
    Text = 3,
    /// [`Value::Text`] that contains JSON.
    Json = 4,
    /// A Postgres UUID as text.
    Uuid = 5,
    /// The label of a Postgres enum.
    Enum = 6,
    /// A Postgres date or timestamp as text, in ISO style and UTC.
    Time = 7,
    /// A Postgres array as text.
    Array = 8,
    /// Any other Postgres type as text.
    Other = 9,
    /// Not known in advance, as for SQLite expressions.
    Any = 10,
}

/// One value. A SQLite column can hold any kind of value, whatever its type.
///
/// Values are ordered as in SQLite: NULL, numbers, text by bytes, blobs. As in Postgres, NaN equals
/// itself and is the greatest number.
#[derive(Clone, Debug)]
pub enum Value {
    /// NULL.
    Null,
    /// An integer or a boolean.
    Int(i64),
    /// A floating-point number.
    Float(f64),
    /// Text, or the text form of another type.
    Text(Arc<str>),
    /// A SQLite blob, or a binary string of MySQL.
    Blob(Arc<[u8]>),
    /// In a change only: an unchanged value that the database did not send.
    Unchanged,
}

impl Value {
    /// The approximate memory that `values` use.
    pub fn bytes(values: &[Self]) -> usize {
        let heap = |value: &Self| match value {
            Self::Text(text) => text.len(),
            Self::Blob(blob) => blob.len(),
            _ => 0,
        };
        size_of_val(values) + values.iter().map(heap).sum::<usize>()
    }

    /// What stands for it in a [folded](crate::Comparison::Folded) column: equal values have the
    /// same. It is [`Unchanged`](Self::Unchanged) if only the database knows which values equal it.
    #[must_use]
    pub fn folded(&self) -> Self {
        match self {
            Self::Text(text) if text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) => {
                text.trim_end().to_ascii_lowercase().as_str().into()
            }
            Self::Null => Self::Null,
            _ => Self::Unchanged,
        }
    }

    const fn rank(&self) -> u8 {
        match self {
            Self::Null => 0,
            Self::Int(_) | Self::Float(_) => 1,
            Self::Text(_) => 2,
            Self::Blob(_) => 3,
            Self::Unchanged => 4,
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        let floats = |a: f64, b: f64| {
            a.partial_cmp(&b)
                .unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
        };
        // The second comparison recovers the digits that the first one rounds away.
        let mixed = |a: i64, b: f64| floats(a as f64, b).then(i128::from(a).cmp(&(b as i128)));
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Float(a), Self::Float(b)) => floats(*a, *b),
            (Self::Int(a), Self::Float(b)) => mixed(*a, *b),
            (Self::Float(a), Self::Int(b)) => mixed(*b, *a).reverse(),
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            (Self::Blob(a), Self::Blob(b)) => a.cmp(b),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.rank().hash(state);
        match self {
            Self::Int(int) => int.hash(state),
            Self::Float(float) if Self::Int(*float as i64) == *self => (*float as i64).hash(state),
            Self::Float(float) if !float.is_nan() => (float.to_bits(), false).hash(state),
            Self::Text(text) => text.hash(state),
            Self::Blob(blob) => blob.hash(state),
            Self::Float(_) | Self::Null | Self::Unchanged => {}
        }
    }
}
