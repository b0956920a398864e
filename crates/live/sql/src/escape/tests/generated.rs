//! Generates declarations, and runs them for several callers.
//!
//! A result must be the same on a copy of the database that lacks the rows which the policy denies
//! to its caller. Those rows are chosen here, without the planner. A refused declaration is run
//! with `unfiltered_tables`, to show that the comparison finds leaks.
//!
//! The claim `team` is the tenant. Under the policy that tests it, the copy also lacks the `staff`
//! of other teams.

use auth::Claims;
use database::Value;
use fastrand::Rng;
use rusqlite::Connection;
use rusqlite::types::Value as Stored;
use serde_json::{Value as Json, json};

use crate::tests::Fixture;
use crate::{Options, Params, PlanError, Planner, QueryPlan, Tenants};

/// A few seconds in a debug build. `TIDINGS_TEST_DECLARATIONS` replaces it.
const DECLARATIONS: u64 = 120;

const SCHEMA: &str = "
    create table notes (id integer primary key, owner text, team integer, kind integer, title text);
    create table comments (id integer primary key, note integer, body text, team integer);
    create table staff (team integer, login text, primary key (team, login));
    create view every_note as select * from notes;
    insert into staff values (1, 'ann'), (2, 'bob'), (3, 'bob');
    with recursive n (i) as (values (1) union all select i + 1 from n where i < 12)
    insert into notes select i, case i % 4 when 1 then 'ann' when 2 then 'bob' when 3 then 'eve'
        end, i % 3 + 1, i % 5, 'title ' || (i * 7 % 13) from n;
    insert into comments select id, id * 5 % 12 + 1, 'body ' || id, null from notes;
    update comments set team = (select team from notes where id = note)";

/// `@` stands for a note's alias.
struct Policy {
    text: &'static str,
    /// The same as a condition of a query.
    sql: &'static str,
    /// The notes that a caller may see.
    granted: fn(&Json) -> String,
}

fn literal(claim: &Json) -> String {
    claim
        .to_string()
        .replace('"', "'")
        .replace('[', "(")
        .replace(']', ")")
}

fn own(claims: &Json) -> String {
    format!("owner = {}", literal(&claims["sub"]))
}

/// `operator` is `in` or `not in`. Without the claim, neither holds.
fn in_teams(claims: &Json, operator: &str) -> String {
    match &claims["teams"] {
        Json::Null => "false".to_owned(),
        teams => format!("team {operator} {}", literal(teams)),
    }
}

/// The index of the policy that separates tenants.
const TENANT_POLICY: usize = 0;

const POLICIES: [Policy; 10] = [
    Policy {
        text: "@.team = claims.team",
        sql: "@.team = claims.team",
        granted: |claims| format!("team = {}", claims["team"]),
    },
    Policy {
        text: "@.owner = claims.sub",
        sql: "@.owner = claims.sub",
        granted: own,
    },
    Policy {
        text: "@.owner = claims.sub or claims.role == 'admin'",
        sql: "(@.owner = claims.sub or claims.role = 'admin')",
        granted: |claims| format!("{} or {}", own(claims), claims["role"] == "admin"),
    },
    Policy {
        text: "@.owner = claims.sub or claims.role != 'guest'",
        sql: "@.owner = claims.sub",
        granted: |claims| format!("{} or {} <> 'guest'", own(claims), literal(&claims["role"])),
    },
    Policy {
        text: "@.owner = claims.sub and @.kind < 4",
        sql: "@.owner = claims.sub and @.kind < 4",
        granted: |claims| format!("{} and kind < 4", own(claims)),
    },
    Policy {
        text: "@.owner is null or @.owner = claims.sub",
        sql: "(@.owner is null or @.owner = claims.sub)",
        granted: |claims| format!("owner is null or {}", own(claims)),
    },
    Policy {
        text: "claims.teams contains @.team",
        sql: "@.team = any(claims.teams)",
        granted: |claims| in_teams(claims, "in"),
    },
    Policy {
        text: "not (claims.teams contains @.team) and @.id > 0",
        sql: "not (@.team = any(claims.teams)) and @.id > 0",
        granted: |claims| in_teams(claims, "not in"),
    },
    Policy {
        text: "@.team in (select team from staff where login = claims.sub)",
        sql: "@.team in (select s.team from staff s where s.login = claims.sub)",
        granted: |claims| {
            let login = literal(&claims["sub"]);
            format!("team in (select team from staff where login = {login})")
        },
    },
    Policy {
        text: "claims.teams contains params.team",
        sql: "@.team = :team",
        granted: |claims| in_teams(claims, "in"),
    },
];

fn callers() -> [Json; 5] {
    [
        json!({"sub": "ann", "team": 1, "teams": [1], "role": "guest"}),
        json!({"sub": "bob", "team": 2}),
        json!({"sub": "eve", "teams": [1, 3], "role": "admin"}),
        json!({"other": true}),
        json!({}),
    ]
}

struct Generator<'a> {
    rng: Rng,
    policy: &'a Policy,
    alias_count: usize,
    has_cte: bool,
    /// True if the result joins comments to their notes, so that the policy restricts them too.
    has_comments: bool,
    /// True if it also reads the other tables that have a tenant column.
    has_tenants: bool,
}

impl Generator<'_> {
    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.rng.usize(..choices.len())]
    }

    fn alias(&mut self) -> String {
        self.alias_count += 1;
        format!("a{}", self.alias_count)
    }

    /// A relation with the columns of `notes`.
    fn source(&mut self, depth: usize) -> String {
        if depth == 0 || self.rng.usize(..4) > 0 {
            let cte = if self.has_cte { "shared" } else { "notes" };
            return self
                .pick(&["notes", "notes", "every_note", cte, cte])
                .to_owned();
        }
        let alias = self.alias();
        let source = self.source(depth - 1);
        let condition = match self.rng.bool() {
            true => self.condition(&alias, &[], depth - 1),
            false => "true".to_owned(),
        };
        let form = self.pick(&[
            "select @.* #",
            "select distinct @.* #",
            "select @.* # order by @.id, @.title limit 5",
            "select @.* # union select * from notes",
            "select @.* # except select * from notes e where e.kind = 1",
            "select max(@.id) id, @.owner, @.team, @.kind, max(@.title) title # group by 2, 3, 4",
            "select @.id, @.owner, @.team, @.kind, max(@.title) over () title #",
            "select @.id, @.owner, @.team, @.kind, max(@.title) over (partition by @.team) title #",
        ]);
        let from = format!("from {source} {alias} where {condition}");
        format!("({})", form.replace('@', &alias).replace('#', &from))
    }

    /// A condition on the note `alias`, in the scope of the notes `outer`.
    fn condition(&mut self, alias: &str, outer: &[&str], depth: usize) -> String {
        let other = self.rng.choice(outer).copied().unwrap_or(alias);
        let columns = ["id", "id", "owner", "team", "kind"];
        match self.rng.usize(..if depth == 0 { 9 } else { 14 }) {
            0..4 => self.policy.sql.replace('@', alias),
            4..7 => format!("{alias}.{0} = {other}.{0}", self.pick(&columns)),
            7 | 8 => {
                let form = self.pick(&[
                    "@.id > #.id",
                    "@.id = #.kind",
                    "@.kind = 1",
                    "@.owner = claims.sub",
                    "@.owner <> claims.sub",
                    "@.owner is #.owner",
                    "@.owner = claims.name",
                    "#.owner = claims.sub",
                ]);
                form.replace('@', alias).replace('#', other)
            }
            9..13 => {
                let first = self.condition(alias, outer, depth - 1);
                let second = self.condition(alias, outer, depth - 1);
                let operator = self.pick(&["and", "and", "and", "or", "and not"]);
                format!("(({first}) {operator} ({second}))")
            }
            _ => {
                let own = self.policy.sql.replace('@', alias);
                let value = self.subquery(&[outer, &[alias]].concat(), depth - 1);
                format!("{own} and coalesce({value}, '') < 'title 7'")
            }
        }
    }

    /// A FROM clause whose first note is `alias`, and the alias of its last note.
    fn joins(&mut self, alias: &str, outer: &[&str], depth: usize) -> (String, String) {
        let mut from = format!("{} {alias}", self.source(depth));
        let mut last = alias.to_owned();
        while self.rng.usize(..4) == 0 {
            let next = self.alias();
            // Such a policy admits the NULLs that replace the result's own notes.
            let kind = match self.policy.text.contains("is null") && alias == "n" {
                true => self.pick(&["join", "left join"]),
                false => self.pick(&["join", "join", "left join", "right join", "full join"]),
            };
            let source = self.source(depth);
            let condition = self.condition(&next, &[outer, &[alias, &last]].concat(), depth);
            from += &format!(" {kind} {source} {next} on {condition}");
            last = next;
        }
        (from, last)
    }

    /// Another table with a tenant column as `alias`, and a condition on it and the note `note`.
    fn tenant_table(&mut self, alias: &str, note: &str) -> (String, String) {
        let table = self.pick(&["staff", "comments"]);
        let own: &[_] = match table {
            "staff" => &[
                "@.login = #.owner",
                "@.login = claims.sub",
                "@.login = #.owner or @.team > 1",
            ],
            _ => &[
                "@.note = #.id",
                "@.note = #.id or @.id = 3",
                "@.note > #.id",
                "@.note in (select x.id from notes x where x.team = claims.team)",
                "@.note not in (select x.id from notes x where x.team = claims.team)",
                "exists (select 1 from notes x where x.team = claims.team and x.id = @.note)",
                "exists (select 1 from notes x where x.team = claims.team)",
            ],
        };
        let own = self.pick(own);
        let tenant = self.pick(&[
            "true",
            "true",
            "@.team = #.team",
            "@.team = claims.team",
            "@.team <> claims.team",
            "#.team = claims.team",
        ]);
        let condition = format!("({own}) and {tenant}");
        (
            format!("{table} {alias}"),
            condition.replace('@', alias).replace('#', note),
        )
    }

    fn subquery(&mut self, outer: &[&str], depth: usize) -> String {
        let alias = self.alias();
        if self.has_tenants && self.rng.usize(..4) > 0 {
            let note = self.rng.choice(outer).copied().unwrap_or("n");
            let (table, condition) = self.tenant_table(&alias, note);
            return format!("(select 'title ' || count(*) from {table} where {condition})");
        }
        if self.has_comments && self.rng.usize(..3) == 0 {
            let other = self.rng.choice(outer).copied().unwrap_or("n");
            let form = self.pick(&["@.note = #.id", "@.note = #.id", "@.id = #.id", "true"]);
            let condition = form.replace('@', &alias).replace('#', other);
            return format!("(select max({alias}.body) from comments {alias} where {condition})");
        }
        let (from, last) = self.joins(&alias, outer, depth);
        let condition = self.condition(&alias, outer, depth);
        let item = self.pick(&["max(@.title)", "min(@.title)", "'title ' || count(*)"]);
        format!(
            "(select {} from {from} where {condition})",
            item.replace('@', &last)
        )
    }

    fn select(&mut self) -> String {
        let (mut from, last) = self.joins("n", &[], 1);
        if self.has_comments {
            from += " join comments c on c.note = n.id";
        }
        if self.has_tenants && self.rng.usize(..3) == 0 {
            let (table, condition) = self.tenant_table("other", &last);
            let kind = self.pick(&["join", "left join", "right join", "full join"]);
            from += &format!(" {kind} {table} on {condition}");
        }
        let filter = match self.policy.text.contains("params") {
            true => "n.team = :team",
            false => self.pick(&["true", "n.kind < 4", "n.owner = claims.sub"]),
        };
        let value = self.subquery(&["n", &last], 2);
        match self.rng.usize(..8) {
            0 => format!("select count(*), max({last}.title), {value} from {from} where {filter}"),
            1 => format!("select count(*), 1, max({value}) from {from} where {filter}"),
            2 => format!("select n.id, 1, 2 from {from} where {filter} and {value} > 'title 4'"),
            _ => format!("select n.id, {last}.title, {value} from {from} where {filter}"),
        }
    }

    fn query(&mut self) -> String {
        let mut sql = String::new();
        if self.rng.usize(..3) == 0 {
            sql = format!("with shared as (select * from {} base) ", self.source(2));
            self.has_cte = true;
        }
        sql += &self.select();
        if self.rng.usize(..8) == 0 {
            sql += &format!(" {} {}", self.pick(&["union", "except"]), self.select());
        }
        sql
    }
}

/// The whole database, and for each policy and caller, the part that they may see.
struct Databases {
    whole: Connection,
    granted: Vec<Vec<(Claims, Connection)>>,
}

impl Databases {
    fn new() -> Self {
        let open = |sql: &str| {
            let connection = Connection::open_in_memory().unwrap();
            connection
                .execute_batch(&format!("{SCHEMA}; {sql}"))
                .unwrap();
            connection
        };
        let of_caller = |policy: &Policy, claims: Json| {
            let granted = (policy.granted)(&claims);
            let has_tenants = policy.text == POLICIES[TENANT_POLICY].text;
            let staff = if has_tenants { &*granted } else { "true" };
            let connection = open(&format!(
                "delete from notes where ({granted}) is not true;
                delete from comments where note not in (select id from notes);
                delete from staff where ({staff}) is not true"
            ));
            (
                Claims::new(claims.as_object().unwrap().clone(), None),
                connection,
            )
        };
        let of_policy =
            |policy: &Policy| Vec::from(callers().map(|claims| of_caller(policy, claims)));
        Self {
            whole: open(""),
            granted: POLICIES.iter().map(of_policy).collect(),
        }
    }

    /// Returns whether `plan` leaks, and whether a caller who is denied some notes gets a title.
    fn run(&self, plan: &QueryPlan, policy: usize) -> (bool, bool) {
        let params = Params::from_iter([("team".to_owned(), 1.into())]);
        let (mut leaks, mut has_title) = (false, false);
        for (claims, granted) in &self.granted[policy] {
            if !plan.callers.admits(claims, Some(&params)) {
                continue;
            }
            let bound = plan.inputs.bind(claims, &params).unwrap();
            let statement = plan.inputs.statement(&plan.select, &bound);
            let received = rows(&self.whole, &statement);
            leaks |= received != rows(granted, &statement);
            has_title |= claims.subject() != Some("eve") && received.concat().contains("title");
        }
        (leaks, has_title)
    }
}

fn rows(connection: &Connection, statement: &database::Statement) -> Vec<String> {
    let params = statement.params.iter().map(|value| match value {
        Value::Null => Stored::Null,
        Value::Int(number) => Stored::Integer(*number),
        Value::Text(text) => Stored::Text(text.to_string()),
        other => panic!("no claim becomes {other:?}"),
    });
    let mut prepared = connection.prepare(&statement.sql).unwrap();
    let width = prepared.column_count();
    let print = |row: &rusqlite::Row<'_>| {
        let values = (0..width).map(|index| row.get_unwrap::<_, Stored>(index));
        Ok(format!("{:?}", Vec::from_iter(values)))
    };
    let rows = prepared
        .query_map(rusqlite::params_from_iter(params), print)
        .unwrap();
    let mut rows = Vec::from_iter(rows.map(Result::unwrap));
    rows.sort();
    rows
}

#[derive(Debug, Default)]
struct Counts {
    accepted: u64,
    accepted_with_titles: u64,
    refused: u64,
    refused_that_leak: u64,
    invalid: u64,
}

/// Returns `None` if the declaration is refused for a read that is not filtered.
async fn plan(
    fixture: &Fixture,
    sql: &str,
    policy: &str,
    unfiltered_tables: &[String],
) -> Result<Option<QueryPlan>, PlanError> {
    let Fixture {
        database, catalog, ..
    } = fixture;
    let options = Options {
        unfiltered_tables,
        tenant_claim: Some("team"),
        ..Options::default()
    };
    let planner = Planner::new(database, catalog, 100).with(options);
    let plan = match Box::pin(planner.query(sql, policy, None)).await {
        Err(PlanError::Malformed(_, message)) if message.contains("unfiltered_tables") => {
            return Ok(None);
        }
        planned => planned?,
    };
    let tenants = Tenants::find(database, catalog, "team", &[&plan.tenant_use]).await;
    let refusal = tenants.unwrap().refusal(&plan.tenant_use);
    Ok(refusal.is_none().then_some(plan))
}

#[tokio::test]
async fn no_accepted_declaration_depends_on_a_row_that_its_policy_denies() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let first_seed: u64 = number("TIDINGS_TEST_SEED").unwrap_or(1);
    let count = number("TIDINGS_TEST_DECLARATIONS").unwrap_or(DECLARATIONS);
    let fixture = Fixture::new(SCHEMA).await;
    let databases = Databases::new();
    let restricted = ["notes", "comments", "staff"].map(str::to_owned);
    let mut counts = Counts::default();
    let mut leaks = Vec::new();
    for seed in first_seed..first_seed + count {
        let mut rng = Rng::with_seed(seed);
        let index = match rng.usize(..4) {
            0 => TENANT_POLICY,
            _ => rng.usize(..POLICIES.len()),
        };
        let mut generator = Generator {
            has_comments: rng.usize(..5) == 0,
            has_tenants: index == TENANT_POLICY,
            rng,
            policy: &POLICIES[index],
            alias_count: 0,
            has_cte: false,
        };
        let sql = generator.query();
        let policy = POLICIES[index].text.replace('@', "n");
        match plan(&fixture, &sql, &policy, &[]).await {
            Ok(Some(plan)) => {
                let (is_leak, has_title) = databases.run(&plan, index);
                counts.accepted += 1;
                counts.accepted_with_titles += u64::from(has_title);
                leaks.extend(is_leak.then(|| format!("seed {seed}: {sql}\n  under {policy}")));
            }
            Ok(None) => {
                let unchecked = plan(&fixture, &sql, &policy, &restricted).await;
                let unchecked = unchecked.expect(&sql).expect(&sql);
                counts.refused += 1;
                counts.refused_that_leak += u64::from(databases.run(&unchecked, index).0);
            }
            Err(error) => {
                println!("seed {seed}: {error}");
                counts.invalid += 1;
            }
        }
    }
    println!("{counts:?}, and {} accepted that leak", leaks.len());
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
    assert!(counts.accepted_with_titles >= count / 5, "{counts:?}");
    assert!(counts.refused_that_leak >= count / 5, "{counts:?}");
    assert!(counts.invalid <= count / 50, "{counts:?}");
}
