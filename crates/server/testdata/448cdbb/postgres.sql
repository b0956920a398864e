create role customer;
create schema shop;
create table shop.orders (id integer primary key, owner text not null, items text[]);
insert into shop.orders values (1, 'ann', '{tea,rice}'), (2, 'bo', '{jam}'), (3, 'cy', null);
alter table shop.orders enable row level security;
create policy own on shop.orders using (owner = current_setting('request.jwt.claims')::json ->> 'sub');
grant usage on schema shop to customer;
grant select on shop.orders to customer;
