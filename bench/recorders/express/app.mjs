/** The help desk's tickets with Express, Knex, EJS and express-session's own store. */

import { createRequire } from "node:module";

// The packages are those of the client's tests.
const require = createRequire(new URL("../../../clients/js/", import.meta.url));
process.env.NODE_ENV = "production";
const app = require("express")();
const db = require("knex")({ client: "pg", connection: process.env.DATABASE_URL });

app.locals.tidingsScript = () => "";
if (process.env.IS_RECORDED) {
  const tidings = await import("../../../clients/js/dist/record.js");
  tidings.instrument(db);
  app.use(tidings.liveMiddleware({ pages: true }));
  app.locals.tidingsScript = tidings.scriptTag;
}
if (process.env.FIXED_RECORDING) app.use((await import("./calls.mjs")).makeCalls);
app.set("views", import.meta.dirname).set("view engine", "ejs");
app.use(require("express-session")({ secret: "bench", resave: false, saveUninitialized: false }));

app.get("/login", (request, response) => {
  request.session.userId = 1;
  response.send("signed in");
});

app.get("/", async (request, response) => {
  const user = await db("auth_user").first().where({ id: request.session.userId });
  const open = db("helpdesk_ticket as ticket").where({ is_closed: false });
  const [{ count }] = await open.clone().count();
  const tickets = await open
    .join("auth_user as author", "author.id", "ticket.author_id")
    .leftJoin("helpdesk_comment as comment", "comment.ticket_id", "ticket.id")
    .select("ticket.*", "author.username as author")
    .count("comment.id as comments")
    .groupBy("ticket.id", "author.id")
    .orderBy("ticket.id", "desc")
    .limit(100);
  response.render("tickets", { user, count, tickets });
});

const server = app.listen(Number(process.env.PORT), "127.0.0.1");
// The benchmark's connection is idle during the other processes' turns.
server.keepAliveTimeout = 0;
