"""Flask with Flask-SQLAlchemy, under Gunicorn's threads. The argument is the driver."""

import json
import sys

import account
from flask import Flask, jsonify, render_template_string, request, session, stream_with_context
from flask_caching import Cache
from flask_sqlalchemy import SQLAlchemy
from gunicorn_server import Server
from models import (
    PAGE,
    POOL,
    SET_SECRET,
    USE_TENANT,
    WITH_VALUES,
    Base,
    Note,
    Team,
    count_view,
    database_url,
    refuse_writes,
    run_encoded,
    titles_of,
    try_draft,
    undo_to_savepoint,
    undo_writes,
    write_literals,
)
from texts import FIRST_TEAM, LATE_WRITE, REPORT, own_statements, start_worker
from tidings import wsgi
from tidings.wsgi import LiveMiddleware, script_tag

app = Flask(__name__)
app.secret_key = "scenarios"
app.config["SQLALCHEMY_DATABASE_URI"] = database_url(sys.argv[1])
db = SQLAlchemy(app, metadata=Base.metadata, engine_options=POOL)
cache = Cache(app, config={"CACHE_TYPE": "SimpleCache"})
app.wsgi_app = LiveMiddleware(app.wsgi_app, db)
app.jinja_env.globals["tidings_script"] = script_tag


def read_team(team_id, *conditions):
    team = db.get_or_404(Team, team_id)
    return {"name": team.name, "titles": db.session.scalars(titles_of(team_id, *conditions)).all()}


@app.route("/teams/<int:team_id>", methods=["GET", "POST"])
def team(team_id):
    response = jsonify(read_team(team_id))
    response.add_etag()
    return response.make_conditional(request)


@app.post("/search")
def search():
    return read_team(request.json["team"])


@app.get("/transaction/<int:team_id>")
def transaction(team_id):
    with db.session.begin():
        return read_team(team_id)


@app.route("/stream/<int:team_id>", methods=["GET", "POST"])
def stream(team_id):
    def chunks():
        yield " "
        yield json.dumps(read_team(team_id))

    return stream_with_context(chunks())


@app.get("/error/<int:team_id>")
def error(team_id):
    read_team(team_id)
    raise RuntimeError("on purpose")


@app.get("/caught/<int:team_id>")
def caught(team_id):
    return try_draft(db.session, team_id)


@app.get("/many/<int:team_id>")
def many(team_id):
    for note_id in range(1, 1101):
        db.session.get(Note, note_id)
    return read_team(team_id)


@app.get("/values/<int:team_id>")
def values(team_id):
    return read_team(team_id, *WITH_VALUES)


@app.route("/write/<int:team_id>", methods=["GET", "POST", "PUT"])
def write(team_id):
    db.session.execute(SET_SECRET)
    db.session.commit()
    return read_team(team_id)


@app.get("/late/<int:team_id>")
def late(team_id: int) -> object:
    response = jsonify(read_team(team_id))

    @response.call_on_close
    def write_late() -> None:
        with app.app_context(), db.engine.begin() as connection:
            connection.exec_driver_sql(LATE_WRITE)

    return response


@app.route("/own/<encoded>", methods=["GET", "POST"])
def own(encoded: str) -> object:
    for sql in own_statements(encoded):
        wsgi.record(sql)
    return {}


@app.get("/literal/<int:team_id>")
def literal(team_id):
    write_literals(db.session)
    return read_team(team_id)


@app.route("/undone/<int:team_id>", methods=["GET", "POST"])
def undone(team_id):
    undo_writes(db.session)
    return read_team(team_id)


@app.post("/refused/<int:team_id>")
def refused(team_id: int) -> object:
    refuse_writes(db.session)
    return read_team(team_id)


@app.post("/partly/<int:team_id>")
def partly(team_id: int) -> object:
    undo_to_savepoint(db.session)
    return read_team(team_id)


@app.get("/counted/<int:team_id>")
def counted(team_id):
    return count_view(db.session, team_id)


@app.get("/run/<encoded>")
def run(encoded: str) -> object:
    def respond() -> object:
        run_encoded(db.session, encoded, "caught" in request.args)
        return read_team(FIRST_TEAM)

    def chunks():
        yield " "
        yield json.dumps(respond())

    return stream_with_context(chunks()) if "stream" in request.args else respond()


@app.get("/effect/worker")
def effect() -> object:
    start_worker()
    return read_team(FIRST_TEAM)


@app.get("/report/<int:team_id>")
@cache.cached(600)
def report(team_id):
    return REPORT.format(**read_team(team_id))


@app.route("/cached/<int:team_id>", methods=["GET", "POST"])
def cached(team_id):
    page = "{{ tidings_script() }}{% cache 600, request.path %}{{ team().name }}{% endcache %}"
    return render_template_string(page, team=lambda: read_team(team_id))


@cache.memoize(600)
def remembered_team(team_id, _secret):
    return read_team(team_id)


@app.get("/remembered/<int:team_id>")
def remembered(team_id):
    return render_template_string(PAGE, **remembered_team(team_id, "hunter2"))


@app.get("/tenant/<int:team_id>")
def tenant(team_id):
    db.session.execute(USE_TENANT)
    return read_team(team_id)


@app.get("/page/<int:team_id>")
def page(team_id):
    headers = {request.args["header"]: request.args["value"]} if "header" in request.args else {}
    return render_template_string(PAGE, **read_team(team_id)), headers


@app.get("/fragment/<int:team_id>")
def fragment(team_id):
    return read_team(team_id)["name"], {"Content-Type": "text/vnd.turbo-stream.html"}


@app.route("/account/<action>", methods=["GET", "POST"])
def account_route(action):
    return account.respond(action, request, session, request.args.get("user"))


Server(app, threads=8).run()
