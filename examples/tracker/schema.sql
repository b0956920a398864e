-- Runs at every start. src/db/schema.ts describes the same tables. Times are in milliseconds.

create table if not exists user (
  id text primary key,
  name text not null,
  email text not null unique,
  email_verified integer not null default 0,
  image text,
  created_at integer not null default (unixepoch() * 1000),
  updated_at integer not null default (unixepoch() * 1000)
);

create table if not exists session (
  id text primary key,
  user_id text not null references user,
  token text not null unique,
  expires_at integer not null,
  ip_address text,
  user_agent text,
  created_at integer not null,
  updated_at integer not null
);

create table if not exists account (
  id text primary key,
  user_id text not null references user,
  account_id text not null,
  provider_id text not null,
  password text,
  access_token text,
  access_token_expires_at integer,
  refresh_token text,
  refresh_token_expires_at integer,
  id_token text,
  scope text,
  created_at integer not null default (unixepoch() * 1000),
  updated_at integer not null default (unixepoch() * 1000)
);

create table if not exists verification (
  id text primary key,
  identifier text not null,
  value text not null,
  expires_at integer not null,
  created_at integer not null,
  updated_at integer not null
);

create table if not exists issues (
  id integer primary key,
  title text not null check (length(trim(title)) between 1 and 200),
  description text not null default '' check (length(description) <= 5000),
  status text not null default 'todo' check (status in ('backlog', 'todo', 'started', 'done')),
  priority integer not null default 0 check (priority in (0, 1, 2, 3)),
  assignee_id text references user,
  created_at integer not null
);

create table if not exists labels (
  id integer primary key,
  name text not null,
  hue integer not null
);

create table if not exists issue_labels (
  issue_id integer not null references issues on delete cascade,
  label_id integer not null references labels,
  primary key (issue_id, label_id)
);

create table if not exists comments (
  id text primary key,
  issue_id integer not null references issues on delete cascade,
  author_id text not null references user,
  body text not null check (length(trim(body)) between 1 and 5000),
  created_at integer not null
);

create index if not exists comments_by_issue on comments (issue_id);

-- The rest is sample data. It is added only to a database that has no accounts yet.

insert into user (id, name, email)
select 'demo' || column1, 'Demo ' || column1, 'demo' || column1 || '@example.com'
from (values (1), (2), (3), (4))
where not exists (select 1 from account);

with recursive
  numbers (n) as (select 1 union all select n + 1 from numbers where n < 144),
  tasks (k, title) as (values
    (0, 'Add keyboard shortcuts to %s'), (1, 'Fix the focus order in %s'),
    (2, 'Speed up the first load of %s'), (3, 'Design an empty state for %s'),
    (4, 'Fix clipped text in %s on small screens'), (5, 'Document %s'),
    (6, 'Retry failed requests in %s'), (7, 'Show dates in local time in %s'),
    (8, 'Cache the queries behind %s'), (9, 'Raise the contrast of %s in dark mode'),
    (10, 'Fix duplicate entries in %s'), (11, 'Translate %s')),
  areas (k, name) as (values
    (0, 'the inbox'), (1, 'billing settings'), (2, 'the command menu'), (3, 'search results'),
    (4, 'the audit log'), (5, 'the import wizard'), (6, 'the dashboard'), (7, 'team settings'),
    (8, 'the file picker'), (9, 'notifications'), (10, 'the calendar'), (11, 'usage reports'))
insert into issues (id, title, description, status, priority, assignee_id, created_at)
select
  n,
  format(tasks.title, areas.name),
  format('This came up in the last review of %s. Check it on a phone too.', areas.name),
  case
    when n * 5 % 11 < 3 then 'todo'
    when n * 5 % 11 < 5 then 'started'
    when n * 5 % 11 < 8 then 'backlog'
    else 'done'
  end,
  n * 5 % 7 % 4,
  nullif('demo' || (n * 7 % 13 % 5), 'demo0'),
  (unixepoch() - (145 - n) * 30000) * 1000
from numbers
join tasks on tasks.k = n % 12
join areas on areas.k = (n * 5 + (n - 1) / 12) % 12
where not exists (select 1 from account);

insert into labels (id, name, hue)
select * from (values
  (1, 'Bug', 25), (2, 'Feature', 290), (3, 'Performance', 70), (4, 'Design', 340),
  (5, 'Accessibility', 160), (6, 'Docs', 240))
where not exists (select 1 from account);

with kinds (k, label_id) as (values
  (0, 2), (0, 5), (1, 1), (1, 5), (2, 3), (3, 4), (4, 1), (4, 4), (5, 6), (6, 2), (8, 3), (9, 5),
  (10, 1), (11, 2))
insert into issue_labels (issue_id, label_id)
select id, label_id from issues join kinds on k = id % 12
where not exists (select 1 from account);

with replies (k, body) as (values
  (1, 'I can take a look at this tomorrow.'),
  (2, 'Two more support requests mention it.'),
  (3, 'A first version is ready for review.'))
insert into comments (id, issue_id, author_id, body, created_at)
select id || '-' || k, id, 'demo' || (1 + (id + k) % 4), body, created_at + k * 3600000
from issues join replies on k <= id * 3 % 7 - 2
where not exists (select 1 from account);

-- Better Auth's scrypt hash of "demo-password".
insert into account (id, user_id, account_id, provider_id, password)
select id, id, id, 'credential',
  'e8ce213c71675357dda395bfc5a6e05d:0e000103f8c256944351a40b27bf0b1a'
  || 'f487297a0b7436715abec8697a98e967a607ea4327dd60cc4701fc72cdddede4513cc52d05fc0f5dabd38e4201937435'
from user
where not exists (select 1 from account);
