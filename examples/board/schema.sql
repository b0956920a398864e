-- Runs on SQLite and on Postgres. Running it again changes nothing, unless the board is empty.

create table if not exists tasks (
  -- The page chooses the ID, so it can show a new task before the server responds.
  id text not null primary key,
  title text not null check (length(title) between 1 and 200),
  status text not null default 'todo' check (status in ('todo', 'doing', 'done')),
  -- A moved task takes a rank between its neighbours, so a move updates one row.
  rank double precision not null default 0,
  votes integer not null default 0
);

insert into tasks (id, title, status, rank, votes)
select * from (values
  ('1', 'Write the release notes', 'todo', 1, 2),
  ('2', 'Add keyboard shortcuts to search', 'todo', 2, 5),
  ('3', 'Export invoices as CSV', 'todo', 3, 1),
  ('4', 'Translate the welcome email', 'todo', 4, 0),
  ('5', 'Redesign the pricing page', 'doing', 5, 3),
  ('6', 'Fix time zones in the weekly report', 'doing', 6, 8),
  ('7', 'Set up nightly backups', 'done', 7, 4),
  ('8', 'Support signing in with a passkey', 'done', 8, 6),
  ('9', 'Compress uploaded images', 'done', 9, 1)
) as samples
where not exists (select 1 from tasks);
