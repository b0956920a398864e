"""The routes below `/account`, for FastAPI and Flask."""

import json
from functools import cache
from uuid import uuid4

from tidings.wsgi import script_tag

cached_tag = cache(script_tag)


def respond(action, request, session, user):
    """Returns the body, the status and the headers."""
    query = request.args if hasattr(request, "args") else request.query_params
    match action:
        case "login":
            session["user_id"] = user
            return "", 302, {"Location": "/account/plain"}
        case "logout":
            session.clear()
        case "renew" | "extend":
            session.modified = True
        case "rotate":
            session["token"] = session.get("token", 0) + 1
            return f"{script_tag()}|{session['token']}", 200, {}
        case "store":
            earlier = session.get("stored")
            session["stored"] = json.loads(query["json"])
            return json.dumps([earlier]), 200, {}
        case "assign":
            values, removed = json.loads(query["json"])
            session.update(values)
            for key in removed:
                del session[key]
        case "document":
            token = session.setdefault("csrf_token", uuid4().hex)
            return f"<!doctype html>{query.get('head', '')}{token}", 200, {}
        case "grant":
            session["once"] = True
        case "download":
            return "", 200 if session.pop("once", False) else 403, {"Content-Type": "text/plain"}
        case "cart":
            session["cart"] = [*session.get("cart", []), "tea"]
        case "public":
            return script_tag(), 200, {"Cache-Control": "public, max-age=60"}
        case "cached":
            return cached_tag(), 200, {}
        case "form" if request.method == "POST":
            is_valid = session.get("csrf_token") == request.headers["X-CSRF-Token"]
            return "", 200 if is_valid else 403, {}
        case "form":
            token = session.setdefault("csrf_token", uuid4().hex)
            return f"{script_tag()}|{token}|{request.headers.get('Tidings-Refetch', '')}", 200, {}
    return script_tag(), 200, {}
