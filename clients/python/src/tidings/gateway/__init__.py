"""What the middleware for ASGI and the one for WSGI share.

| module | job |
|---|---|
| `routes` | Predicts from a path whether its response will be a live page |
| `visit` | Decides what to record, and changes the response's headers |
| `helpers` | What views and templates call |
| `engines` | Notes the statements of SQLAlchemy's engines |
| `identity_map` | Follows objects that a `Session` holds from before the request |
| `flask` | Names Flask's routes, and keeps a refetch from renewing its session |
| `flask_caching` | Renews or reports the entries of Flask-Caching |
| `starlette` | Finds Starlette's user, and keeps a refetch from renewing its session |
"""
