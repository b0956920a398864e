"""Settings for development. Tidings needs none: its client reads TIDINGS_URL and TIDINGS_TOKEN."""

from pathlib import Path

FOLDER = Path(__file__).parent.parent

DEBUG = True
SECRET_KEY = "only for this example"
ROOT_URLCONF = "assistant.urls"
STATIC_URL = "static/"
STATICFILES_DIRS = [FOLDER / "dist"]
LOGIN_URL = LOGOUT_REDIRECT_URL = "login"
LOGIN_REDIRECT_URL = "chat"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": FOLDER / "db.sqlite3"}}
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]

INSTALLED_APPS = [
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "django.contrib.staticfiles",
    "assistant",
]

MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
]
