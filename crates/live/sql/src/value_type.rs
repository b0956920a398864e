//! What is known about the values of an expression.

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Catalog, Column, Dialect, TableId, Type};

use crate::bind::Field;
use crate::clock::TextSource;

/// Larger structures count as unknown. CTEs could otherwise double one at each step.
const STRUCTURE_SIZE_MAX: usize = 1_000;

#[derive(Clone, Debug)]
pub(crate) struct ValueType {
    /// [`Type::Any`] if it is unknown.
    pub(crate) kind: Type,
    pub(crate) is_nullable: bool,
    pub(crate) structure: Structure,
    /// The column of a table whose value it is, also through subqueries and views.
    pub(crate) origin: Option<(TableId, usize)>,
    /// The collation in which it is compared, if that may make different strings equal.
    pub(crate) collation: Option<String>,
    /// What its text may come from, which matters if it is then read as a time.
    pub(crate) text_sources: BTreeSet<TextSource>,
}

/// What [`Type`] does not say.
#[derive(Clone, Debug)]
pub(crate) enum Structure {
    Unknown,
    Array(Arc<ValueType>),
    /// The literal `'[]'`, which fits any JSON array.
    EmptyArray,
    /// The JSON form of another value.
    Encoded(Arc<ValueType>),
    Labels(Vec<String>),
    /// The literal NULL, which fits any type.
    Null,
    /// It is a number inside JSON, as `numeric` is.
    Number,
    /// A JSON object or a whole row.
    Object(Arc<[Field]>),
}

impl ValueType {
    pub(crate) const UNKNOWN: Self = Self::of(Type::Any).or_null_if(true);

    pub(crate) const fn of(kind: Type) -> Self {
        Self {
            kind,
            is_nullable: false,
            structure: Structure::Unknown,
            origin: None,
            collation: None,
            text_sources: BTreeSet::new(),
        }
    }

    /// The type with this name in SQL or in the Postgres catalog.
    pub(crate) fn named(catalog: &Catalog, name: &str) -> Self {
        if let Some(labels) = catalog.enums.get(name) {
            return Self::of(Type::Enum).with(Structure::Labels(labels.clone()));
        }
        Self::of(match name {
            "bool" | "boolean" => Type::Bool,
            "int" | "int2" | "int4" | "int8" | "integer" | "smallint" | "bigint" => Type::Int,
            "real" | "double" | "float" | "float4" | "float8" => Type::Float,
            "text" | "varchar" | "character" | "char" | "bpchar" | "name" | "citext" => Type::Text,
            "json" | "jsonb" => Type::Json,
            "uuid" => Type::Uuid,
            "date" | "timestamp" | "timestamptz" => Type::Time,
            "numeric" | "decimal" => return Self::of(Type::Other).with(Structure::Number),
            _ => Type::Any,
        })
    }

    /// A type as the database describes it. `base_type` is that of an array's elements.
    pub(crate) fn described(catalog: &Catalog, kind: Type, base_type: &str) -> Self {
        match kind {
            _ if catalog.dialect.has_dynamic_types() => Self::of(kind),
            // Its elements contain commas, and semicolons separate them.
            Type::Array if base_type == "box" => Self::of(kind),
            Type::Array => Self::named(catalog, base_type).into_array(kind),
            _ => Self {
                kind,
                ..Self::named(catalog, base_type)
            },
        }
    }

    pub(crate) fn of_column(catalog: &Catalog, table: TableId, index: usize) -> Self {
        let column = &catalog.tables[table].columns[index];
        Self {
            is_nullable: column.is_nullable,
            origin: Some((table, index)),
            collation: column.collation.clone(),
            ..Self::described(catalog, column.kind, &column.type_name)
        }
    }

    pub(crate) fn with(mut self, structure: Structure) -> Self {
        if structure.size() <= STRUCTURE_SIZE_MAX {
            self.structure = structure;
        }
        self
    }

    pub(crate) const fn or_null_if(mut self, is_nullable: bool) -> Self {
        self.is_nullable |= is_nullable;
        self
    }

    /// A JSON array or a Postgres array of these values.
    pub(crate) fn into_array(self, kind: Type) -> Self {
        Self::of(kind).with(Structure::Array(self.into()))
    }

    pub(crate) fn into_json(self) -> Self {
        Self::of(Type::Json).with(Structure::Encoded(self.into()))
    }

    /// Adds what the binder has found to a type that Postgres has described, if the two agree.
    pub(crate) fn refined(mut self, bound: &Self) -> Self {
        self.is_nullable = bound.is_nullable || ![self.kind, Type::Any].contains(&bound.kind);
        self.text_sources.clone_from(&bound.text_sources);
        match (&mut self.structure, &bound.structure) {
            (Structure::Array(element), Structure::Array(other)) if other.kind != Type::Array => {
                *element = Self::clone(element).refined(other).into();
            }
            (structure, other) if bound.kind == Type::Json => *structure = other.clone(),
            _ => {}
        }
        self
    }

    /// Allows NULL, and forgets the structure of JSON.
    pub(crate) fn widen(&mut self) {
        self.is_nullable = true;
        if !matches!(self.structure, Structure::Labels(_) | Structure::Number) {
            self.structure = Structure::Unknown;
        }
    }

    /// The type of a value that comes from either.
    pub(crate) fn union(&self, other: &Self, dialect: Dialect) -> Self {
        let common = self
            .absorb(other, dialect)
            .or_else(|| other.absorb(self, dialect));
        let kind = if self.kind == other.kind {
            self.kind
        } else {
            Type::Any
        };
        Self {
            is_nullable: self.is_nullable || other.is_nullable,
            origin: self.origin.filter(|_| self.origin == other.origin),
            collation: self
                .collation
                .as_ref()
                .or(other.collation.as_ref())
                .cloned(),
            text_sources: &self.text_sources | &other.text_sources,
            ..common.unwrap_or_else(|| Self::of(kind))
        }
    }

    pub(crate) fn has_same_values(&self, other: &Self) -> bool {
        self.kind == other.kind
            && self.is_nullable == other.is_nullable
            && self.structure == other.structure
    }

    pub(crate) const fn is_number(&self) -> bool {
        matches!(self.kind, Type::Int | Type::Float) || matches!(self.structure, Structure::Number)
    }

    pub(crate) fn stored_column<'a>(&self, catalog: &'a Catalog) -> Option<&'a Column> {
        self.origin
            .map(|(table, column)| &catalog.tables[table].columns[column])
    }

    /// This type, if the values of `other` fit it or are converted to it.
    fn absorb(&self, other: &Self, dialect: Dialect) -> Option<Self> {
        let fits = match (&self.structure, &other.structure) {
            (_, Structure::Null) | (Structure::Array(_), Structure::EmptyArray) => true,
            (Structure::Null, _) => false,
            _ if self.kind == other.kind => self.structure == other.structure,
            (_, Structure::EmptyArray) if self.kind == Type::Json => {
                return Some(Self::of(Type::Json));
            }
            _ => match other.kind {
                // In Postgres, only a literal can be text beside another type.
                Type::Text if !dialect.has_dynamic_types() => self.kind != Type::Json,
                Type::Bool | Type::Int => self.is_number(),
                _ => self.kind == Type::Float && other.is_number(),
            },
        };
        fits.then(|| self.clone())
    }
}

impl Structure {
    fn size(&self) -> usize {
        1 + match self {
            Self::Array(inner) | Self::Encoded(inner) => inner.structure.size(),
            Self::Object(members) => members
                .iter()
                .map(|member| member.ty.structure.size())
                .sum(),
            _ => 0,
        }
    }
}

impl PartialEq for Structure {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Array(own), Self::Array(other)) | (Self::Encoded(own), Self::Encoded(other)) => {
                own.has_same_values(other)
            }
            (Self::Labels(own), Self::Labels(other)) => own == other,
            (Self::Object(own), Self::Object(other)) => {
                let is_same = |(own, other): (&Field, &Field)| {
                    own.name == other.name && own.ty.has_same_values(&other.ty)
                };
                own.len() == other.len() && own.iter().zip(&**other).all(is_same)
            }
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }
}
