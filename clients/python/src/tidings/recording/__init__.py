"""The parts of a recorder that do not depend on a web framework.

| module | job |
|---|---|
| `context` | Knows which request a thread or task works for |
| `workers` | Extends that to gevent, and reports jobs in other processes |
| `hooks` | Wraps the functions of other libraries |
| `configuration` | Reads the settings |
| `visit` | Holds what one request has read, and sends it |
| `content` | Tells live pages from other responses |
| `renewal` | Tells a renewal of the user's session from its other changes |
| `calls` | Takes the arguments of a driver's `execute` |
| `text` | Tells reads from writes and settings, and removes values from SQL |
| `mysql` | Knows the settings, values and row counts of MySQL and MariaDB |
| `manual`, `portable` | Take statements from the application, without knowing its driver |
| `sessions` | Describes the application's connections, without a statement per request |
| `statements` | Collects one request's statements, within the limits of a recording |
| `recorder` | Makes the two calls, and stops making them while Tidings is down |
| `connection` | Sends a call over HTTP |
| `script` | Renders the tag, and serves the loader |
"""
