create table tasks (
  id integer primary key,
  team integer not null,
  title text not null,
  note text
);
insert into tasks values (1, 7, 'tea', null), (2, 7, 'milk', 'cold'), (3, 8, 'jam', null);
