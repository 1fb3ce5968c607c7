"""The recipes of docs/processes.md, as whole programs."""

import json
import os
import re
import sqlite3
import subprocess
import sys
import textwrap
from contextlib import closing
from pathlib import Path

import pytest
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT

pytestmark = pytest.mark.second_tier

PAGE = Path(__file__).parent.parent.parent / "docs" / "processes.md"
RECIPES = dict(re.findall(r'```python title="(.*?)"\n(.*?)```', PAGE.read_text(), re.DOTALL))
COMMAND = "shop/management/commands/consume.py"

DJANGO_PROJECT = {
    "manage.py": """
        import os
        from django.core.management import execute_from_command_line

        if __name__ == "__main__":
            os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")
            execute_from_command_line()
    """,
    "settings.py": """
        INSTALLED_APPS = ["shop"]
        OPTIONS = {"transaction_mode": "IMMEDIATE"}
        DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db", "OPTIONS": OPTIONS}}
        LOGGING = {
            "version": 1,
            "disable_existing_loggers": False,
            "handlers": {"console": {"class": "logging.StreamHandler"}},
            "loggers": {"shop": {"handlers": ["console"], "level": "INFO"}},
        }
    """,
    "shop/__init__.py": "",
    "shop/models.py": """
        import logging
        from django.db import models

        class Order(models.Model):
            id = models.TextField(primary_key=True)
            body = models.TextField()

            def save(self, **options):
                super().save(**options)
                logging.getLogger(__name__).info("saved %s", self.id)
    """,
}

# Sentry's transport is replaced, so that the events go to a file.
OBSERVED_SERVICE = """
    import functools, json, logging
    import observability, sentry_sdk
    from cursus_consumer import Consumer, load_settings

    class ToFile(sentry_sdk.Transport):
        def capture_envelope(self, envelope):
            if event := envelope.get_event():
                with open("events", "a") as file:
                    file.write(json.dumps(event["exception"]["values"][0]) + "\\n")

    options = {"dsn": "http://key@127.0.0.1/1", "transport": ToFile, "auto_enabling_integrations": False}
    sentry_sdk.init = functools.partial(sentry_sdk.init, **options)

    def handle(record):
        observability.correlation_id.set(record.key.decode())
        try:
            int(record.value)
        except ValueError:
            logging.getLogger("orders").exception("failed")

    if __name__ == "__main__":
        observability.set_up()
        with Consumer(**load_settings()) as consumer:
            consumer.run(handle, processes=1, initializer=observability.set_up)
        logging.getLogger("orders").error("end", exc_info=KeyError("parent"))
"""


def run(cluster: EmbeddedCluster, folder: Path, files: dict[str, str], *words: str) -> tuple[int, str]:
    """Write a project, run it to the end of the topic, and return its status and its error output."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(textwrap.dedent(text))
    settings = {"BROKERS": ",".join(cluster.brokers), "TOPIC": "orders", "GROUP_ID": "g", "STOP_AT_END": "true"}
    env = os.environ | {f"CURSUS_CONSUMER_{name}": value for name, value in settings.items()}
    command = [sys.executable, *words]
    done = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, timeout=2 * TIMEOUT)
    return done.returncode, done.stderr


def test_the_django_command_saves_and_logs_each_record_once(cluster: EmbeddedCluster, tmp_path: Path) -> None:
    cluster.produce("orders", [("1", "apples"), ("2", "lemons")], 0)
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        database.execute("CREATE TABLE shop_order (id TEXT PRIMARY KEY, body TEXT)")
        files = DJANGO_PROJECT | {COMMAND: RECIPES[COMMAND]}
        status, errors = run(cluster, tmp_path, files, "manage.py", "consume")
        assert (status, re.findall("saved .*", errors)) == (0, ["saved 1", "saved 2"]), errors
        assert database.execute("SELECT * FROM shop_order").fetchall() == [("1", "apples"), ("2", "lemons")]


@pytest.mark.parametrize("handler", ["django.utils.log.AdminEmailHandler", "shop.mail.ShopEmailHandler"])
def test_django_mails_each_error_to_the_admins_once(cluster: EmbeddedCluster, tmp_path: Path, handler: str) -> None:
    settings = f"""
        ADMINS = [("Admin", "admin@example.com")]
        EMAIL_BACKEND = "django.core.mail.backends.filebased.EmailBackend"
        EMAIL_FILE_PATH = "mails"
        SECRET_KEY = "test"
        LOGGING["handlers"]["mail_admins"] = {{"class": "{handler}"}}
        LOGGING["loggers"]["shop"]["handlers"].append("mail_admins")
    """
    files = DJANGO_PROJECT | {
        COMMAND: RECIPES[COMMAND].replace("processes=4", "processes=1"),
        "settings.py": DJANGO_PROJECT["settings.py"] + settings,
        "shop/mail.py": "from django.utils import log\nclass ShopEmailHandler(log.AdminEmailHandler): pass\n",
    }
    cluster.produce("orders", [("1", "apples")], 0)
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        database.execute("CREATE TABLE shop_order (id TEXT PRIMARY KEY, body TEXT)")
    status, errors = run(cluster, tmp_path, files, "manage.py", "consume")
    assert status == 0, errors
    mails = "".join(path.read_text() for path in (tmp_path / "mails").iterdir())
    assert re.findall("^Subject: (.*)", mails, re.MULTILINE) == ["[Django] INFO: saved 1"]


def test_a_django_command_without_the_initializer_is_told_to_use_it(cluster: EmbeddedCluster, tmp_path: Path) -> None:
    cluster.produce("orders", [("1", "apples")], 0)
    command = RECIPES[COMMAND].replace("processes=4, initializer=django.setup", "processes=1")
    status, errors = run(cluster, tmp_path, DJANGO_PROJECT | {COMMAND: command}, "manage.py", "consume")
    assert status == 1
    assert re.search("AppRegistryNotReady.* as by django.setup, do that in the initializer", errors), errors


def test_each_error_has_its_correlation_id_and_one_event(cluster: EmbeddedCluster, tmp_path: Path) -> None:
    cluster.produce("orders", [("a", "one"), ("b", "two"), ("c", "three")], 0)
    files = {"observability.py": RECIPES["observability.py"], "service.py": OBSERVED_SERVICE}
    status, errors = run(cluster, tmp_path, files, "service.py")
    assert status == 0, errors
    assert re.findall("^. (?:failed|end)$", errors, re.MULTILINE) == ["a failed", "b failed", "c failed", "- end"]
    events = [json.loads(line) for line in (tmp_path / "events").read_text().splitlines()]
    assert [event["type"] for event in events] == ["ValueError"] * 3 + ["KeyError"]
