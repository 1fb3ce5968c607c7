"""The consumer's lifecycle states."""

from enum import StrEnum


class State(StrEnum):
    """The lifecycle state of a consumer: `new -> running <-> rebalancing -> closing -> closed`."""

    NEW = "new"
    """Created but not started. Nothing has been sent."""
    RUNNING = "running"
    """The consumer has an assignment, which may be empty."""
    REBALANCING = "rebalancing"
    """The consumer is joining its group or waiting for a new assignment."""
    CLOSING = "closing"
    """The consumer is flushing commits and leaving its group."""
    CLOSED = "closed"
    """All background work has stopped."""
