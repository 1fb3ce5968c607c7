"""API compatibility checks. Each language's module has `snapshot` and `breaking_changes`."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
