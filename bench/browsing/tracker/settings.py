"""Django's usual middleware, with persistent connections and a cache that the workers share."""

import os
from urllib.parse import urlsplit

import pymysql

pymysql.install_as_MySQLdb()
_url = urlsplit(os.environ["DATABASE_URL"])

ALLOWED_HOSTS = ["127.0.0.1"]
CACHES = {
    "default": {
        "BACKEND": "django.core.cache.backends.filebased.FileBasedCache",
        "LOCATION": "cache",
    }
}
DATABASES = {
    "default": {
        "ENGINE": f"django.db.backends.{'mysql' if _url.scheme == 'mysql' else 'postgresql'}",
        "HOST": _url.hostname,
        "PORT": _url.port,
        "USER": _url.username,
        "NAME": _url.path.removeprefix("/"),
        "CONN_MAX_AGE": None,
    }
}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = [
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "tidings.django",
    "tracker",
]
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"stderr": {"class": "logging.StreamHandler"}},
    # A dashboard responds with 503 on purpose.
    "loggers": {"django.request": {"filters": [lambda record: record.status_code != 503]}},
    "root": {"handlers": ["stderr"], "level": "WARNING"},
}
MIDDLEWARE = [
    "django.middleware.security.SecurityMiddleware",
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.common.CommonMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.middleware.clickjacking.XFrameOptionsMiddleware",
]
if "TIDINGS_URL" in os.environ:
    MIDDLEWARE.insert(0, "tidings.django.LiveMiddleware")
else:
    MIDDLEWARE.insert(0, "tracker.repeating.middleware")
# Creating the tables from the models is faster.
MIGRATION_MODULES = dict.fromkeys(["auth", "contenttypes", "sessions"])
ROOT_URLCONF = "tracker.views"
SECRET_KEY = "benchmark"
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
TIME_ZONE = "UTC"
