...
import warnings
from collections.abc import Coroutine
from contextlib import closing
from types import AsyncGeneratorType, GeneratorType
def finish(result: object) -> None:
    ...
