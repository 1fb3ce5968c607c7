"""Makes threads take turns to wake an event loop. It is installed as `sitecustomize` in Wine's Python only.

If two threads send on one socket at once, Wine 8 can fail one with WSAEWOULDBLOCK although the buffer is empty. asyncio
takes that to mean that a wake-up is pending, so any program that uses `call_soon_threadsafe` can hang.
"""

from asyncio import BaseEventLoop
from threading import RLock

lock = RLock()
unlocked = BaseEventLoop.call_soon_threadsafe


def call_soon_threadsafe(*arguments, **options):
    with lock:
        return unlocked(*arguments, **options)


BaseEventLoop.call_soon_threadsafe = call_soon_threadsafe
