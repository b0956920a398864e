-- A shop with 200 tenants. Each has 5 staff, 5 categories, 50 products in 2 warehouses, 40
-- customers, and 200 orders of 3 lines. Its first 100 orders await a review.
create function tenant_id(tenant int) returns uuid language sql immutable
  return ('00000000-0000-4000-8000-' || lpad(tenant::text, 12, '0'))::uuid;
create function row_id(kind text, tenant int, number int) returns uuid language sql immutable
  return md5(kind || tenant::text || '/' || number::text)::uuid;

create table staff (user_id text, tenant_id uuid, primary key (user_id, tenant_id));
create table categories (id uuid primary key, tenant_id uuid not null, name text not null);
create table products (tenant_id uuid, sku varchar(20), name text not null,
  category_id uuid not null references categories, primary key (tenant_id, sku));
create table stock (tenant_id uuid, sku varchar(20), warehouse int, quantity int not null,
  primary key (tenant_id, sku, warehouse), foreign key (tenant_id, sku) references products);
create table customers (id uuid primary key, tenant_id uuid not null, name text not null);
create table orders (id uuid primary key, tenant_id uuid not null, number int not null,
  customer_id uuid not null references customers, unique (tenant_id, number));
create table order_lines (order_id uuid references orders, line int, tenant_id uuid not null,
  sku varchar(20) not null, quantity int not null, price numeric(10, 2) not null,
  primary key (order_id, line), foreign key (tenant_id, sku) references products);
create table reviews (id uuid primary key, order_id uuid not null references orders);
create view inventory as
  select p.tenant_id, p.sku, p.name, coalesce(sum(s.quantity), 0) as on_hand
  from products p left join stock s on s.tenant_id = p.tenant_id and s.sku = p.sku
  group by p.tenant_id, p.sku;

insert into staff select u, tenant_id((u - 1) % 200 + 1) from generate_series(1, 1000) u;
insert into categories select row_id('category', t, c), tenant_id(t), 'Category ' || c
  from generate_series(1, 200) t, generate_series(0, 4) c;
insert into products select tenant_id(t), 'sku-' || p, 'Product ' || p, row_id('category', t, p % 5)
  from generate_series(1, 200) t, generate_series(0, 49) p;
insert into stock select tenant_id, sku, w, 10 from products, generate_series(1, 2) w;
insert into customers select row_id('customer', t, c), tenant_id(t), 'Customer ' || c
  from generate_series(1, 200) t, generate_series(0, 39) c;
insert into orders select row_id('order', t, o), tenant_id(t), o, row_id('customer', t, o % 40)
  from generate_series(1, 200) t, generate_series(1, 200) o;
insert into order_lines select id, l, tenant_id, 'sku-' || (number * 3 + l) % 50, 1, 9.90
  from orders, generate_series(0, 2) l;
insert into reviews select row_id('review', t, o), row_id('order', t, o)
  from generate_series(1, 200) t, generate_series(1, 100) o;

create index on categories (tenant_id);
create index on products (category_id);
create index on orders (customer_id);
create index on order_lines (tenant_id, sku);
create index on reviews (order_id);
