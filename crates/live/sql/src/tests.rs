//! Plans on a SQLite schema. The server's tests compare results with both databases.

use std::collections::BTreeSet;

use database::{Catalog, Database, Dialect};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use sqlite::Sqlite;

use crate::bind::bind;
use crate::text::Text;
use crate::{PlanError, Planner, QueryPlan, clause, clock, infer};

const SCHEMA: &str = "
    create table docs (id integer primary key, team integer not null, title text, meta json);
    create table members (team integer, login text, primary key (team, login));
    create view titled as select id, title as team from docs where title is not null";

pub(crate) struct Fixture {
    pub(crate) database: Sqlite,
    pub(crate) catalog: Catalog,
    _folder: tempfile::TempDir,
}

impl Fixture {
    pub(crate) async fn new(more_schema: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let database = Sqlite::create(&folder.path().join("db"), Default::default()).unwrap();
        database
            .execute(&format!("{SCHEMA}; {more_schema}"))
            .await
            .unwrap();
        Self {
            catalog: database.catalog().await.unwrap(),
            database,
            _folder: folder,
        }
    }

    async fn plan(&self, sql: &str, policy: &str) -> Result<QueryPlan, PlanError> {
        Planner::new(&self.database, &self.catalog, 100)
            .query(sql, policy, None)
            .await
    }
}

#[tokio::test]
async fn the_database_runs_the_authors_text_with_a_qualified_policy() {
    let fixture = Fixture::new("").await;
    let member = "team in (select team from members where login = claims.sub)";
    for (sql, policy, expected) in [
        (
            "select title from docs d -- limit 1\nwhere id=0x10 or id==:id limit:n;",
            "team = 1",
            r#"select title from docs d where (id=0x10 or id== ?1) AND (("d".team = 1))"#,
        ),
        (
            "with members(a) as (select 1 where 1) select count(*) from docs group by id",
            member,
            r#"docs WHERE (("docs".team IN (SELECT "members".team FROM "main".members WHERE"#,
        ),
        (
            "select id from docs union all select 1 from members order by 1",
            "team = 1",
            r#"(("docs".team = 1)) union all select 1 from members WHERE (("members".team = 1)) o"#,
        ),
    ] {
        let plan = fixture.plan(sql, policy).await.unwrap();
        let printed = plan.select.sql.replace(r#", "d"."id" AS _tidings_0"#, "");
        assert!(printed.contains(expected), "{printed}");
    }
}

#[tokio::test]
async fn a_name_belongs_to_the_innermost_scope_that_has_it() {
    let catalog = Fixture::new("").await.catalog;
    for (sql, expected) in [
        (
            "select (select team from members) from docs",
            "members.team",
        ),
        ("select (select title from members) from docs", "docs.title"),
        (
            "select docs.team from members docs, docs members",
            "members.team",
        ),
        ("select team from titled", "docs.title"),
        (
            "select team from members join docs using (team)",
            "members.team",
        ),
        (
            "with docs(team) as (select login from members) select team from docs",
            "members.login",
        ),
        (
            "with docs as (select 1 as team) select team from main.docs",
            "docs.team",
        ),
        (
            "select (select x from members, (select team as x)) from docs",
            "docs.team",
        ),
    ] {
        let tree = bind(&Text::new(sql, catalog.dialect).unwrap(), &catalog, &[]).unwrap();
        let (table, column) = tree.root.fields[0].ty.origin.expect(sql);
        let table = &catalog.tables[table];
        assert_eq!(
            format!("{}.{}", table.name, table.columns[column].name),
            expected,
            "{sql}"
        );
    }
}

#[tokio::test]
async fn sql_that_is_not_parsed_depends_on_a_table_that_only_using_names() {
    let fixture = Fixture::new("").await;
    let sql = "select id from docs join members using (team) where title not glob 'a'";
    let plan = fixture.plan(sql, "true").await.unwrap();
    assert!(plan.audit.fallback.is_some());
    assert_eq!(BTreeSet::from_iter(plan.tables()), [0, 1].into());
    for table in [
        "sqlite_schema",
        "pragma_table_list",
        "pragma_table_info('docs')",
    ] {
        let refusal = fixture
            .plan(&format!("select count(*) from {table}"), "true")
            .await;
        assert!(
            refusal
                .unwrap_err()
                .to_string()
                .contains("cannot be followed"),
            "{table}"
        );
    }
}

#[tokio::test]
async fn the_name_of_an_expression_does_not_depend_on_its_spelling() {
    let fixture = Fixture::new("").await;
    let plan = fixture
        .plan(
            "select id+1, count( * ), ID, 1 as id_2, id from docs",
            "true",
        )
        .await;
    let names = Vec::from_iter(plan.unwrap().columns.into_iter().map(|column| column.name));
    assert_eq!(names, ["id + 1", "count(*)", "id", "id_2", "id_3"]);
}

/// Each of these would take 2^30 steps or overflow the stack without its bound.
#[tokio::test]
async fn nesting_does_not_multiply_the_work() {
    let deep = format!("id{}", " + 1".repeat(95));
    let mut views = "create view v0 as select id from docs;".to_owned();
    for level in 1..30 {
        let below = format!("(select id from v{})", level - 1);
        views += &format!(
            "create view v{level} as select {} as id;",
            deep.replace("id", &below)
        );
    }
    let mut catalog = Fixture::new(&views).await.catalog;
    let nest = |open: &str, core: &str, close: &str| {
        format!("select {}{core}{}", open.repeat(30), close.repeat(30))
    };
    let chain = |list: &str| {
        let ctes =
            (1..40).map(|level| format!(", c{level} as (select {list} from c{})", level - 1));
        format!(
            "with c0 as (select 1 as x){} select * from c39",
            String::from_iter(ctes)
        )
    };
    for dialect in [Dialect::Sqlite, Dialect::Postgres] {
        catalog.dialect = dialect;
        for sql in [
            "select * from v29".to_owned(),
            nest("cast(", "1 1 1", " as int)"),
            nest("(case when ", "1 1 1", " then 1 end)"),
            nest("case ", "1", " when 1 then 1 when 2 then 2 end"),
            nest("* from ((select ", "1 1", "))"),
            chain("*, *"),
            chain("json_build_object('a', x, 'b', x) as x"),
        ] {
            assert!(
                bind(&Text::new(&sql, dialect).unwrap(), &catalog, &[]).is_ok(),
                "{sql}"
            );
        }
    }
}

const STATEMENTS: [&str; 5] = [
    "with recursive c ( n ) as ( values ( 1 ) union select n + 1 from c ) select d . * , \
     date ( :t , 'é\n' ) from docs d natural left join c where id = any ( :ids ) limit :n , 2",
    "select distinct on ( 1 ) json_object ( 'a' , meta -> 'b' ) , meta [ 1 : id ] from titled \
     full join docs using ( id ) group by rollup ( id ) order by 1 fetch first :n rows only",
    "select case id when 1 then substring ( title , 1 ) end :: text , max ( id ) filter ( where \
     :a is null ) from docs , lateral json_each ( meta ) where ( id , team ) in members",
    "insert into docs as d ( id ) values ( :id , claims . sub ) on conflict ( id ) do update set \
     ( team , title ) = ( 1 , excluded . title ) returning *",
    "delete from docs using members where meta ->> 'a' = coalesce ( :a , array [ ] ) /* c */",
];

#[tokio::test]
async fn damaged_statements_keep_their_tokens_and_do_not_panic() {
    let fixture = Fixture::new("").await;
    let vocabulary = Vec::from_iter(STATEMENTS.iter().flat_map(|sql| sql.split(' ')));
    let splices = prop::collection::vec(
        (
            any::<Index>(),
            0..4_usize,
            prop::option::of(select(vocabulary)),
        ),
        0..3,
    );
    let dialects = select(&[Dialect::Postgres, Dialect::Sqlite][..]);
    proptest!(|(sql in select(&STATEMENTS[..]), splices in splices, dialect in dialects)| {
        let mut words = Vec::from_iter(sql.split(' '));
        for (start, len, word) in splices {
            let start = start.index(words.len());
            words.splice(start..words.len().min(start + len), word);
        }
        let catalog = Catalog { dialect, ..fixture.catalog.clone() };
        let mut planner = Planner::new(&fixture.database, &catalog, 100);
        if let Ok(mut text) = planner.text(&words.join(" ")) {
            let whole = 0..text.len();
            // An unclosed comment can leave no token to find.
            assert!(whole.is_empty() || text.find(&text.to_string()).contains(&whole), "{text}");
            let _ = clause::restrict(&mut text, &Text::new("team = 1", dialect).unwrap());
            let tree = bind(&text, &catalog, &[]).unwrap();
            infer::infer(&tree, &mut planner.inputs);
            infer::accept_text_too(&tree, &text, &catalog, &mut planner.inputs).unwrap();
            clock::conversions(&tree, dialect);
            clock::possible_conversions(&[text]);
        }
    });
}
