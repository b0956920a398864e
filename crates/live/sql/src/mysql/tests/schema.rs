//! A MySQL schema without a server.

use std::sync::Arc;

use async_trait::async_trait;
use database::{
    Capture, Catalog, Column, Comparison, Database, Description, Dialect, Error, Health,
    ReadTransaction, Row, ScriptError, Session, Sink, Snapshot, Statement, Table, Type, Value,
};
use serde_json::Value as Json;

use crate::bind::bind;
use crate::planner::describe_by_binder;
use crate::text::Text;
use crate::{
    Bindings, ForeignSession, Form, Options, PlanError, Planner, Posted, QueryPlan, Recorded,
};

const TASKS: &str = "id int, team int, owner int, done int, author varchar, title varchar, \
    state enum, token binary, due datetime, seen timestamp, price decimal, slot time, era year, \
    big bigint";

const OVERDUE: &str = "select `app`.`tasks`.`id` AS `id` from `app`.`tasks` \
    where (`app`.`tasks`.`due` < now())";

/// As the server prints it for `title = '👍'`.
const LIKED: &str = "select `app`.`tasks`.`id` AS `id` from `app`.`tasks` \
    where (`app`.`tasks`.`title` = '?')";

/// A plan, with the values of one execution unless they do not fit.
pub(super) struct Planned {
    pub(super) plan: QueryPlan,
    pub(super) inputs: Option<Vec<Row>>,
}

pub(super) async fn plan(sql: &str, params: Json) -> Result<Planned, PlanError> {
    plan_in(&ForeignSession::default(), sql, params).await
}

pub(super) async fn plan_in(
    session: &ForeignSession,
    sql: &str,
    params: Json,
) -> Result<Planned, PlanError> {
    let tables = vec![
        table("tasks", TASKS, None),
        table("users", "id varchar, org int", None),
        table("overdue", "id int", Some(OVERDUE)),
        table("liked", "id int", Some(LIKED)),
    ];
    let schema = Schema(Catalog::new(Dialect::Mysql, tables));
    let form = Form::of_recorded(sql, params.as_array().unwrap(), Dialect::Mysql)?;
    let options = Options {
        posted: Some(Posted {
            params: &form.classes,
            substitutions: &form.substitutions,
            search_path: &[],
            session: &Session {
                settings: [("time_zone".into(), "SYSTEM".into())].into(),
                ..Session::default()
            },
            stated_role: None,
            allowed_tables: &(0..schema.0.tables.len()).collect(),
        }),
        recorded: Some(Recorded {
            session,
            ..Recorded::default()
        }),
        ..Options::default()
    };
    let planner = Planner::new(&schema, &schema.0, 100).with(options);
    let plan = Box::pin(planner.query(&form.sql, "true", None)).await?;
    let inputs = plan.recorded_inputs(&form.params);
    Ok(Planned { plan, inputs })
}

impl Planned {
    pub(super) fn is_run(&self) -> bool {
        self.plan.recorded.as_ref().unwrap().touch_reason.is_none()
    }

    pub(super) fn statement(&self) -> Statement {
        let inputs = self.inputs.as_ref().unwrap();
        self.plan.inputs.statement(&self.plan.select, inputs)
    }

    /// True if a task with this value in `column` can be in its reach.
    pub(super) fn may_read(&self, column: &str, value: i64) -> bool {
        self.may_read_value(column, &Value::Int(value))
    }

    pub(super) fn may_read_text(&self, column: &str, value: &str) -> bool {
        self.may_read_value(column, &value.into())
    }

    fn may_read_value(&self, name: &str, value: &Value) -> bool {
        let mut reaches = self.plan.read.reaches.iter();
        let reach = reaches.find(|reach| reach.table.name == "tasks").unwrap();
        let known = |column: &Column| (column.name == name).then(|| value.clone());
        let values = reach.table.columns.iter().map(known);
        let row = Row::from_iter(values.map(|value| value.unwrap_or(Value::Unchanged)));
        let bindings = Bindings {
            inputs: self.inputs.as_ref().unwrap(),
            subqueries: &[],
        };
        let mut paths = reach.paths.iter();
        paths.any(|path| path.filter.may_match(&row, bindings))
    }
}

fn table(name: &str, columns: &str, view: Option<&str>) -> Arc<Table> {
    let column = |definition: &str| {
        let (name, type_name) = definition.split_once(' ').unwrap();
        let (kind, comparison) = match type_name {
            "int" | "bigint" => (Type::Int, Comparison::Order),
            "varchar" => (Type::Text, Comparison::Folded),
            "enum" => (Type::Enum, Comparison::Folded),
            "binary" => (Type::Other, Comparison::Equality),
            "datetime" | "timestamp" => (Type::Time, Comparison::Order),
            _ => (Type::Other, Comparison::None),
        };
        Column {
            name: name.to_owned(),
            kind,
            type_name: type_name.to_owned(),
            is_nullable: name != "id" && name != "due",
            is_captured: comparison != Comparison::None,
            is_set_on_update: false,
            comparison,
            collation: (comparison == Comparison::Folded).then(|| "utf8mb4_general_ci".to_owned()),
        }
    };
    Arc::new(Table {
        schema: "app".to_owned(),
        name: name.to_owned(),
        is_visible: true,
        columns: columns.split(", ").map(column).collect(),
        key: Vec::from_iter(view.is_none().then_some(0)),
        view: view.map(str::to_owned),
        ..Table::default()
    })
}

/// Describes a statement as the binder sees it. Planning needs nothing else.
#[derive(Debug)]
struct Schema(Catalog);

#[rustfmt::skip]
#[async_trait]
impl Database for Schema {
    async fn describe_in(&self, _: &Session, sql: &str) -> Result<Description, Error> {
        let text = Text::new(sql, Dialect::Mysql).unwrap();
        Ok(describe_by_binder(&bind(&text, &self.0, &[]).unwrap()))
    }

    async fn describe(&self, _: &str) -> Result<Description, Error> { unreachable!() }
    async fn catalog(&self) -> Result<Catalog, Error> { unreachable!() }
    async fn diagnose(&self, _: &Capture) -> Result<Vec<String>, Error> { unreachable!() }
    async fn follow(&self, _: Capture, _: Arc<dyn Sink>) -> Error { unreachable!() }
    async fn sync(&self) -> Result<u64, Error> { unreachable!() }
    async fn begin_read<'a>(&'a self) -> Result<Box<dyn ReadTransaction + 'a>, Error> {
        unreachable!()
    }
    async fn read(&self, _: Vec<Statement>) -> Result<Snapshot, Error> { unreachable!() }
    async fn execute(&self, _: &str) -> Result<u64, ScriptError> { unreachable!() }
    async fn uninstall(&self) -> Result<Vec<String>, Error> { unreachable!() }
    fn health(&self) -> Health { unreachable!() }
    fn generation(&self) -> Option<String> { unreachable!() }
}
