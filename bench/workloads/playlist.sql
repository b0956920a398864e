-- 20,000 tracks by 500 artists. The harness moves the first 50 or 10,000 tracks to playlist 1.
create table artists (id int primary key, name text not null);
create table tracks (id int primary key, playlist_id int not null, position int not null,
  artist_id int not null references artists, title text not null, moves int not null default 0);

insert into artists select a, 'Artist ' || a from generate_series(1, 500) a;
insert into tracks select t, t % 100 + 2, t * 7919 % 20000, t % 500 + 1, 'Track ' || t
  from generate_series(1, 20000) t;

create index on tracks (playlist_id, position, id);
create index on tracks (artist_id);
