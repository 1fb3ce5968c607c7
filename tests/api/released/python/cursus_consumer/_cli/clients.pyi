...
from contextlib import closing
from math import ceil
from typing import Any
from cursus_consumer import Consumer, load_settings
from cursus_consumer._cli.arguments import ADDITIVE_SETTINGS, Arguments
from cursus_consumer._cli.output import CommandError
from cursus_consumer._native import Admin, _read_setting
from cursus_consumer._settings import RUN_SETTINGS
GROUP_SETTINGS = ('group_id', 'group_template', 'group_protocol', 'require_existing_group', 'topic_glob')
def settings(args: Arguments, group: str) -> dict[str, Any]:
    ...
def override(args: Arguments, name: str) -> object:
    ...
def open_consumer(configured: Any) -> 'closing[Consumer]':
    ...
def open_admin(args: Arguments, group: str='') -> Admin:
    ...
def group_topics(admin: Admin, topic: str) -> list[str]:
    ...
