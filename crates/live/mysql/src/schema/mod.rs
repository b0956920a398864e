//! Reads the tables, views, keys and functions of the URL's database from `information_schema`.

pub(crate) mod cascade;
mod column;
mod foreign_keys;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{Catalog, Dialect, Error, Function, Session, Table};

use self::cascade::ForeignKey;
use self::column::Declaration;
pub(crate) use self::column::Encoding;
use crate::client::Connection;

const DATABASE: &str = "select database(), @@lower_case_table_names";

/// A driver chooses its own collation, so the server's says nothing about the application's.
const SETTINGS: [&str; 8] = [
    "collation_connection",
    "global.default_week_format",
    "global.div_precision_increment",
    "global.lc_time_names",
    "global.read_only",
    "global.sql_mode",
    "global.system_time_zone",
    "global.time_zone",
];

const TABLES: &str = "select table_name, table_type, engine
    from information_schema.tables where table_schema = database()";

const COLUMNS: &str = "select table_name, column_name, data_type, column_type, collation_name,
        is_nullable, extra
    from information_schema.columns where table_schema = database() order by ordinal_position";

const INDEXES: &str = "select table_name, index_name, non_unique, column_name
    from information_schema.statistics where table_schema = database() order by seq_in_index";

const GENERATED_COLUMNS: &str = "select table_name, column_name, generation_expression
    from information_schema.columns
    where table_schema = database() and generation_expression <> ''";

/// A user sees only the triggers of the tables on which it has the `TRIGGER` privilege.
const UPDATE_TRIGGERS: &str = "select event_object_table, action_statement
    from information_schema.triggers
    where event_object_schema = database() and event_manipulation = 'UPDATE'";

const VIEWS: &str = "select table_name, view_definition
    from information_schema.views where table_schema = database()";

const FUNCTIONS: &str = "select lower(routine_name), last_altered from information_schema.routines
    where routine_schema = database() and routine_type = 'FUNCTION'";

/// A user with only `EXECUTE` sees no body, so the function's declaration must do.
const FUNCTION_BODIES: &str = "select lower(routine_name), routine_definition
    from information_schema.routines
    where routine_schema = database() and routine_type = 'FUNCTION'
        and (routine_definition is not null or sql_data_access = 'MODIFIES SQL DATA'
            or sql_data_access = 'CONTAINS SQL' and is_deterministic = 'NO')";

/// The catalog, and what else is needed to decode the binary log.
pub(crate) struct Schema {
    pub(crate) catalog: Catalog,
    pub(crate) database: String,
    pub(crate) casing: Casing,
    /// Each table's columns in the order of the log. Here and below, a table's name is
    /// [normalized](Casing::normalize).
    pub(crate) layouts: BTreeMap<String, Vec<Encoding>>,
    pub(crate) foreign_keys: Vec<ForeignKey>,
    /// MariaDB's system-versioned tables, whose deletes are logged as updates.
    pub(crate) versioned: BTreeSet<String>,
}

/// Whether case distinguishes the names of tables and databases: `lower_case_table_names`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Casing {
    Sensitive,
    Insensitive,
}

/// What the server's views say about one table.
#[derive(Default)]
struct Parts {
    table_type: String,
    engine: String,
    columns: Vec<Declaration>,
    indexes: BTreeMap<String, Index>,
    view: String,
}

#[derive(Default)]
struct Index {
    is_unique: bool,
    /// An expression has an empty name.
    columns: Vec<String>,
}

impl Casing {
    pub(crate) fn normalize(self, name: &str) -> String {
        match self {
            Self::Sensitive => name.to_owned(),
            Self::Insensitive => name.to_lowercase(),
        }
    }
}

impl Schema {
    /// The parts come from several statements, so concurrent DDL can leave them inconsistent.
    pub(crate) async fn load(connection: &mut Connection) -> Result<Self, Error> {
        let [database, lower_case] = connection.query_one(DATABASE).await?;
        let casing = match &*lower_case {
            "0" => Casing::Sensitive,
            _ => Casing::Insensitive,
        };
        let tables = load_tables(connection).await?;
        let layout = |(name, parts): (&String, &Parts)| (casing.normalize(name), parts.layout());
        let mut schema = Self {
            catalog: Catalog::new(Dialect::Mysql, Vec::new()),
            layouts: tables.iter().map(layout).collect(),
            foreign_keys: Vec::new(),
            versioned: BTreeSet::new(),
            database,
            casing,
        };
        schema.foreign_keys = foreign_keys::load(connection, &schema, &tables).await?;
        let exposed = cascade::descendants_of_unknown(&schema.foreign_keys);
        for (name, parts) in &tables {
            let is_exposed = exposed.contains(&*casing.normalize(name));
            let table = parts.to_table(&schema.database, name, is_exposed);
            schema.catalog.tables.push(Arc::new(table));
            if parts.table_type == "SYSTEM VERSIONED" {
                schema.versioned.insert(casing.normalize(name));
            }
        }
        let catalog = &mut schema.catalog;
        for [name, altered_at] in connection.query(FUNCTIONS).await? {
            // Even one that is declared DETERMINISTIC NO SQL can read tables.
            catalog.volatile_functions.insert(name.clone());
            catalog.definitions.insert(name, altered_at);
        }
        let sql = format!("select @@{}", SETTINGS.join(", @@"));
        let values: [String; SETTINGS.len()] = connection.query_one(&sql).await?;
        let names = SETTINGS.map(|name| name.trim_start_matches("global.").to_owned());
        catalog.session = Session {
            search_path: vec![schema.database.clone()],
            settings: names.into_iter().zip(values).collect(),
            ..Session::default()
        };
        catalog.database_id.clone_from(&connection.server.id);
        Ok(schema)
    }
}

/// The columns of each index of `table`, up to its first expression.
pub(crate) async fn indexes(
    connection: &mut Connection,
    table: &str,
) -> Result<Vec<Vec<String>>, Error> {
    let indexes = load_indexes(connection).await?.remove(table);
    let columns = |index: Index| {
        let names = index.columns.into_iter();
        names.take_while(|name| !name.is_empty()).collect()
    };
    Ok(indexes
        .unwrap_or_default()
        .into_values()
        .map(columns)
        .collect())
}

pub(crate) async fn functions(connection: &mut Connection) -> Result<Vec<Function>, Error> {
    let rows = connection.query::<2>(FUNCTION_BODIES).await?.into_iter();
    let functions = rows.map(|[name, body]| Function {
        name,
        body: (!body.is_empty()).then_some(body),
    });
    Ok(functions.collect())
}

pub(crate) async fn update_rules(
    connection: &mut Connection,
    table: &str,
) -> Result<Vec<String>, Error> {
    let mut rules = Vec::new();
    for [owner, column, expression] in connection.query(GENERATED_COLUMNS).await? {
        // MySQL escapes the quotes of its strings once more.
        let expression = expression.replace("\\'", "'");
        let column = Dialect::Mysql.quote(&column);
        rules.extend((owner == table).then(|| format!("set new.{column} = {expression}")));
    }
    for [owner, body] in connection.query(UPDATE_TRIGGERS).await? {
        rules.extend((owner == table).then_some(body));
    }
    Ok(rules)
}

async fn load_indexes(
    connection: &mut Connection,
) -> Result<BTreeMap<String, BTreeMap<String, Index>>, Error> {
    let mut tables = BTreeMap::<_, BTreeMap<_, Index>>::new();
    for [table, name, non_unique, column] in connection.query(INDEXES).await? {
        let index = tables.entry(table).or_default().entry(name).or_default();
        index.is_unique = non_unique == "0";
        index.columns.push(column);
    }
    Ok(tables)
}

async fn load_tables(connection: &mut Connection) -> Result<BTreeMap<String, Parts>, Error> {
    let mut tables = BTreeMap::<_, Parts>::new();
    for [name, table_type, engine] in connection.query(TABLES).await? {
        let parts = tables.entry(name).or_default();
        parts.table_type = table_type;
        parts.engine = engine;
    }
    for row in connection.query(COLUMNS).await? {
        let [
            table,
            name,
            data_type,
            column_type,
            collation,
            nullable,
            extra,
        ] = row;
        tables.entry(table).or_default().columns.push(Declaration {
            name,
            data_type,
            column_type,
            collation,
            is_nullable: nullable == "YES",
            extra,
        });
    }
    for (table, indexes) in load_indexes(connection).await? {
        tables.entry(table).or_default().indexes = indexes;
    }
    for [table, definition] in connection.query(VIEWS).await? {
        tables.entry(table).or_default().view = definition;
    }
    tables.retain(|_, parts| !parts.table_type.is_empty());
    Ok(tables)
}

impl Parts {
    fn layout(&self) -> Vec<Encoding> {
        self.columns.iter().map(Declaration::encoding).collect()
    }

    /// `is_exposed` is true if a cascade from a table outside the catalog can change it.
    fn to_table(&self, database: &str, name: &str, is_exposed: bool) -> Table {
        let (hidden, shown): (Vec<_>, Vec<_>) = self
            .columns
            .iter()
            .partition(|column| column.is_invisible());
        let problem = self.problem(database, name, is_exposed);
        // Otherwise the log has columns that `SELECT *` lacks, or earlier versions of rows.
        let has_plain_rows = hidden.is_empty() && self.table_type == "BASE TABLE";
        let types = self.columns.iter().map(|column| &*column.column_type);
        let mut keys = self.keys().filter(|_| has_plain_rows);
        Table {
            schema: database.to_owned(),
            name: name.to_owned(),
            is_visible: true,
            columns: shown.iter().map(|column| column.to_column()).collect(),
            hidden_columns: hidden.iter().map(|column| column.name.clone()).collect(),
            key: keys.next().unwrap_or_default(),
            unique_keys: keys.collect(),
            view: Some(self.view.clone()).filter(|definition| !definition.is_empty()),
            can_be_polled: problem.is_some(),
            problem,
            revision: Vec::from_iter(types).join(", "),
            ..Table::default()
        }
    }

    /// The primary key, and then each unique index that identifies rows as well.
    fn keys(&self) -> impl Iterator<Item = Vec<usize>> {
        let position = |name: &String| {
            self.columns.iter().position(|column| {
                let is_exact = !matches!(column.encoding(), Encoding::Unknown | Encoding::Float);
                column.name == *name && is_exact && !column.is_nullable
            })
        };
        let primary = self.indexes.get("PRIMARY").into_iter();
        let unique = primary.chain(self.indexes.values().filter(|index| index.is_unique));
        unique.filter_map(move |index| index.columns.iter().map(position).collect())
    }

    fn problem(&self, database: &str, name: &str, is_exposed: bool) -> Option<String> {
        let quoted = Dialect::Mysql.quote(name);
        let database = Dialect::Mysql.quote(database);
        match (&*self.table_type, &*self.engine) {
            ("VIEW", _) if self.view.is_empty() => Some(format!(
                "the definition of the view {quoted} is hidden; grant SHOW VIEW on {database}.* to \
                 the user of Tidings"
            )),
            ("VIEW", _) => None,
            ("SEQUENCE", _) => Some(format!("{quoted} is a sequence; read a table instead")),
            (_, "InnoDB") => is_exposed.then(|| {
                format!(
                    "a foreign key can cascade to {quoted} from a table that is hidden or outside \
                     {database}; grant the user of Tidings SELECT on {database}.* and not on \
                     columns, or move that table there"
                )
            }),
            (_, engine) => Some(format!(
                "{quoted} uses the storage engine {engine}, not InnoDB; run: ALTER TABLE {quoted} \
                 ENGINE = InnoDB;"
            )),
        }
    }
}
