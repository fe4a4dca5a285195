"""A Django project with the usual applications and one table, for the benchmark of migrations."""
from django.http import HttpResponse
from django.urls import path

SECRET_KEY = "benchmark"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "settings"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions", "shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"


def query(statement, parameters=()):
    from django.db import connection

    with connection.cursor() as cursor:
        cursor.execute(statement, parameters)
        row = cursor.fetchone()
        return HttpResponse(str(row[0]) if row else "")


urlpatterns = [
    path("health", lambda request: query("SELECT 1")),
    path("write", lambda request: query("INSERT INTO orders (receipt) VALUES (1)")),
    path("count", lambda request: query("SELECT count(*) FROM orders WHERE receipt = 1")),
    # Each request adds 1,024 rows of 64 KiB.
    path("fill", lambda request: query(
        "INSERT INTO orders (scan) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1024)"
        " SELECT randomblob(65536) FROM n"
    )),
]
