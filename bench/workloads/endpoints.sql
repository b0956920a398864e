-- Follows tracker.sql. Each user has a session with its own ID. Project p of the first 1,000 gets
-- 5,000 / p older issues, so that tenants are uneven.
create table sessions (id int primary key, user_id int not null, data text not null);
insert into sessions select u, u, md5(u::text) from generate_series(1, 5000) u;
insert into issues select 100000 + row_number() over (), p, null, 'Old issue ' || n, 'done',
  timestamptz '2025-01-01' + n * interval '1 minute'
  from generate_series(1, 1000) p, generate_series(1, 5000 / p) n;
