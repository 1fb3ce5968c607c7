...
import os
from contextlib import suppress
from inspect import CO_ASYNC_GENERATOR, CO_COROUTINE, CO_GENERATOR
from itertools import islice
from pathlib import Path
from traceback import walk_tb
from types import CodeType
Frame = tuple[CodeType, int]
...
_PACKAGE = f'{Path(__file__).parent.parent}{os.sep}'
_STANDARD_LIBRARY = (f'{Path(walk_tb.__code__.co_filename).parent}{os.sep}', '<frozen ')
_MAX_BYTES = 4000
_MAX_FRAMES = 2000
def frames_of(error: BaseException) -> list[Frame]:
    ...
def release_locals(error: BaseException) -> None:
    ...
def format_location(frames: list[Frame]) -> str:
    ...
def format_traceback(frames: list[Frame]) -> str:
    ...
def _is_library(file: str) -> bool:
    ...
