create table revenue_v2 (
  tenant text,
  currency text,
  cents bigint not null,
  primary key (tenant, currency)
);

insert into checkpoints (projection) values ('revenue_v2');
