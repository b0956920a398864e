/** Plain SQL, with columns that drivers return as JSON values. */

import { live } from "@tidings/client/server";
import { combine } from "./databases.js";

const COUNT = "cast(count(*) as integer)";
const THREAD = "from comments where issue_id = issues.id";

/** `FILTER` stands for a condition. */
export const STATEMENTS = [
  "select id, title, score from issues where FILTER order by id",
  "select title from issues where FILTER order by votes desc, id limit 3 offset 1",
  `select status, ${COUNT} as total from issues where FILTER group by status order by status`,
  `select id, (select ${COUNT} ${THREAD}) as total from issues where FILTER order by id`,
  "select name from issues i left join users u on u.id = author_id where FILTER order by i.id",
  "select body from issues join comments c on issue_id = issues.id where FILTER order by c.id",
  "select min(votes) as least, sum(score) as total from issues where FILTER",
  "select distinct author_id from issues where FILTER order by 1",
  `select id from issues where FILTER and not exists (select 1 ${THREAD}) order by id`,
  "select name from users where id in (select author_id from issues where FILTER) order by id",
  "select title from issues where FILTER union select name from users order by 1",
  "select id from users except select author_id from issues where FILTER order by 1",
  "with f as (select * from issues where FILTER) select title || '!' as t from f order by id",
  "select id, lag(votes) over (order by id) as previous from issues where FILTER order by id",
  "select case when votes > 3 then 'hot' end as heat from issues where FILTER order by id",
];

const FILTERS = [
  ["votes between $1 and $2", 0, 4],
  ["status <> $1", "done"],
  ["big > $1", 5n],
  ["data = $1", Buffer.of(7)],
  ["score < coalesce($1, 0.75)", null],
];

export function sqlSuite({ isPostgres, execute }) {
  const shapes = STATEMENTS.map((statement) => ([filter, ...params]) => ({
    sql: statement.replace("FILTER", () => (isPostgres ? filter : filter.replaceAll(/\$\d/g, "?"))),
    params,
  }));
  const refused = [
    ["select missing from users", /missing/],
    [{ text: "select $1", values: [undefined] }, /parameter is undefined/],
    [undefined, /not a statement/],
  ];
  return {
    live: (statement, options) => live(statement, { ...options, connection: {} }),
    lacksOrm: true,
    queries: combine(shapes, FILTERS),
    refused,
    run: ({ sql, params }) => execute(sql, params),
  };
}

/** The sample of the manual. */
export function sqlSample(user) {
  const sql = "select id, title from issues where author_id = $1 order by id desc limit 50";
  return live({ sql, params: [user.id] }, { user: user.id, connection: {} });
}
