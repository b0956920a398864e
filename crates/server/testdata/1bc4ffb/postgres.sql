create role clerk;
create table orders (id integer primary key, tenant text not null);
insert into orders values (1, 'acme'), (2, 'globex');
alter table orders enable row level security;
create policy own on orders using (tenant = current_setting('app.tenant'));
grant select on orders to clerk;
