//! The demo's application: a task list with plain SQL, a template and forms.

use std::path::PathBuf;

use askama::Template;
use hyper::header::{HeaderValue, LOCATION};
use hyper::{HeaderMap, StatusCode};
use rusqlite::Row;
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};
use tidings_http::query::Query;
use tidings_http::upload;

use super::recorder::{self, Connection};
use crate::app::{Call, Demo};

const LIST: &str = "\
select t.id, t.title, t.status, t.assignee, p.name
from tasks t left join people p on p.id = t.assignee
order by t.rank, t.id limit 50";
const MINE: &str = "\
select count(*) from tasks
where assignee = ? and status <> 'done'";
const PROGRESS: &str = "select count(*), sum(status = 'done') from tasks";

/// The page's statements, each with the `data-query` of the element that shows its result.
pub(super) const QUERIES: [(&str, &str); 3] =
    [("list", LIST), ("mine", MINE), ("progress", PROGRESS)];

const ADD: &str = "
    insert into tasks (id, title, assignee, rank)
    select lower(hex(randomblob(8))), ?, ?, coalesce(min(rank), 1) - 1 from tasks";
const ASSIGN: &str = "update tasks set assignee = ? where id = ?";
const SAVE: &str = "update tasks set title = ?, assignee = nullif(?, '') where id = ?";
const SET_STATUS: &str = "update tasks set status = ? where id = ?";

/// As in the table's check.
const TITLE_CHARS_MAX: usize = 200;

/// Room for the longest title, with every byte escaped.
const FORM_BYTES_MAX: usize = 4 << 10;

#[derive(Clone, Copy)]
pub(super) struct User {
    pub(super) id: &'static str,
    pub(super) name: &'static str,
}

pub(super) const USERS: [User; 2] = [
    User {
        id: "ann",
        name: "Ann",
    },
    User {
        id: "bob",
        name: "Bob",
    },
];

struct Task {
    id: String,
    title: String,
    is_done: bool,
    assignee: String,
    assignee_name: String,
}

impl Task {
    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        let assignee: Option<String> = row.get("assignee")?;
        let name: Option<String> = row.get("name")?;
        let name = name.or_else(|| assignee.clone());
        Ok(Self {
            id: row.get("id")?,
            title: row.get("title")?,
            is_done: row.get::<_, String>("status")? == "done",
            assignee: assignee.unwrap_or_default(),
            assignee_name: name.unwrap_or_else(|| "Nobody".to_owned()),
        })
    }
}

#[derive(Template)]
#[template(path = "demo/tasks.html")]
struct Page<'a> {
    recording: &'a str,
    user: User,
    tasks: &'a [Task],
    /// The task whose form is open.
    edited: Option<&'a Task>,
    open: u32,
    done: u32,
    total: u32,
}

impl Page<'_> {
    /// A click on a name gives the user's own task to the other user, and takes any other.
    fn recipient(&self, task: &Task) -> User {
        let colleague = USERS.into_iter().find(|other| other.id != self.user.id);
        let is_own = task.assignee == self.user.id;
        colleague.filter(|_| is_own).unwrap_or(self.user)
    }
}

pub(super) async fn show(call: &Call, demo: &Demo) -> Result<Answer, Fault> {
    let user = user(call)?;
    // With a name for each user, the console counts the causes of their refetches apart.
    let name = format!("/demo/tasks/{}", user.id);
    let edited_id = call.query.one("edit")?.map(str::to_owned);
    let handler = move |db: &mut Connection, recording: &str| {
        let tasks = db.select(LIST, &[], Task::read)?;
        let open = db.select(MINE, &[user.id], |row| row.get(0))?[0];
        let progress = db.select(PROGRESS, &[], |row| Ok((row.get(0)?, row.get(1)?)))?;
        let (total, done): (u32, Option<u32>) = progress[0];
        let is_edited = |task: &&Task| Some(&task.id) == edited_id.as_ref();
        Ok(super::render(&Page {
            recording,
            user,
            tasks: &tasks,
            edited: tasks.iter().find(is_edited),
            open,
            done: done.unwrap_or(0),
            total,
        }))
    };
    recorder::record(call, demo.database.clone(), &name, handler).await
}

/// The text of the assistant's answer.
pub(super) fn summarise(db: &mut Connection) -> rusqlite::Result<String> {
    let tasks = db.select(LIST, &[], Task::read)?;
    let describe = |task: &Task| {
        let verb = if task.is_done {
            "has finished"
        } else {
            "is working on"
        };
        format!("{} {verb} “{}”.", task.assignee_name, task.title)
    };
    let sentences = Vec::from_iter(tasks.iter().map(describe)).join(" ");
    Ok(format!("This is where the team stands today. {sentences}"))
}

/// Writes what a form asks for, and redirects to the page. It tells Tidings nothing.
pub(super) async fn submit(call: &mut Call, database: PathBuf) -> Result<Answer, Fault> {
    let user = user(call)?;
    let body = upload::receive(call, FORM_BYTES_MAX).await?;
    let form = Query::parse(&String::from_utf8_lossy(&body.bytes))?;
    let (sql, params) = statement(&form, user)?;
    let params: Vec<String> = params.into_iter().map(str::to_owned).collect();
    let write = move |db: &mut Connection| db.execute(sql, &params);
    recorder::connect(database, write).await?;
    let location = HeaderMap::from_iter([(LOCATION, HeaderValue::from_static(user.id))]);
    Ok(answer::bare(StatusCode::SEE_OTHER, location).into())
}

fn statement(form: &Query, user: User) -> Result<(&'static str, Vec<&str>), Fault> {
    let is_title = |title: &&str| (1..=TITLE_CHARS_MAX).contains(&title.chars().count());
    let title = form.one("title")?.map(str::trim).filter(is_title);
    match (
        form.one("task")?,
        form.one("status")?,
        form.one("assignee")?,
    ) {
        (Some(task), Some(status @ ("todo" | "done")), None) => {
            Ok((SET_STATUS, vec![status, task]))
        }
        (Some(task), None, Some(assignee)) if let Some(title) = title => {
            Ok((SAVE, vec![title, assignee, task]))
        }
        (Some(task), None, Some(assignee)) if form.one("title")?.is_none() => {
            Ok((ASSIGN, vec![assignee, task]))
        }
        (None, None, None) if let Some(title) = title => Ok((ADD, vec![title, user.id])),
        _ => Err(Fault::detailed(
            Code::BadBody,
            "send a `title` of 1 to 200 characters, or a `task` with a `status` or an `assignee`",
        )),
    }
}

fn user(call: &Call) -> Result<User, Fault> {
    let user = USERS.into_iter().find(|user| user.id == call.param("user"));
    Ok(user.ok_or(Code::NotFound)?)
}
