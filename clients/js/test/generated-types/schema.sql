create table tasks (
  id integer primary key,
  title text not null,
  votes integer not null,
  done boolean not null,
  project_id integer not null,
  updated_at text
);
create table projects (id integer primary key, name text not null, stars integer not null);
create table comments (id integer primary key, created_at text);
