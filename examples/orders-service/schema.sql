-- How far each projection has read the log. The empty position is the beginning.
create table checkpoints (projection text primary key, position text not null default '');

-- The batches that a projection has passed without applying them, in the order of the log.
create table failures (
  id bigint generated always as identity primary key,
  projection text not null references checkpoints on delete cascade,
  name text not null,
  incarnation bigint not null,
  version bigint not null,
  error text not null,
  unique (projection, name, incarnation, version)
);

-- The read models. Each is named after its projection.
create table revenue_v1 (tenant text primary key, euros bigint not null);

create table customers (
  tenant text,
  id text,
  name text not null,
  email text not null,
  primary key (tenant, id)
);

insert into checkpoints (projection) values ('revenue_v1'), ('customers');

-- This is not a read model: it must outlive a restore of the log.
create table erasures (tenant text, id text, primary key (tenant, id));
