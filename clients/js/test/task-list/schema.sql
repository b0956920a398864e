create table tasks (
  id text not null primary key,
  tenant text not null,
  title text not null check (length(title) <= 80),
  done boolean not null default false
);
create index tasks_tenant on tasks (tenant);
