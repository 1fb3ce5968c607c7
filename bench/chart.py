#!/usr/bin/env python3
"""Draw the README's chart from the figures in chart.json.

throughput.py, frameworks.py and clients.py each replace the panel that they measure, so one chart can show them all.
"""

import json
import os
import sys
from html import escape
from pathlib import Path
from typing import TypedDict

from measuring import HERE, Program

FIGURES = HERE / "chart.json"

WIDTH, MARGIN, BARS_LEFT, LONGEST_BAR, ROW = 760, 20, 250, 420, 24
OURS, PEER, TEXT, CAPTION = "#2f6fbd", "#d9822b", "#1f2328", "#57606a"


class Bar(TypedDict):
    """One program's rate."""

    label: str
    records_per_second: int
    is_peer: bool


class Panel(TypedDict):
    """Bars that share a scale."""

    title: str
    caption: str
    bars: list[Bar]


def bar(label: str, program: Program, *, is_peer: bool = False) -> Bar:
    """Round a program's rate to three digits, as the manual does."""
    return Bar(label=label, records_per_second=round(float(f"{program.rate:.3g}")), is_peer=is_peer)


def caption_beside_kafka_clients(partitions: int) -> str:
    """Say what the programs of a panel have read."""
    servers = "We read from embedded brokers, the others from librdkafka's mock cluster."
    return f"100-byte values in {partitions} partitions, on {os.cpu_count()} cores. {servers}"


def text(x: float, y: int, content: str, attributes: str = "") -> str:
    """Return an SVG text element."""
    return f'<text x="{x:.0f}" y="{y}" {attributes}>{escape(content)}</text>'


def draw_panel(panel: Panel, top: int) -> tuple[list[str], int]:
    """Return a panel's elements, and the position of its lower edge. Its linear scale starts at 0."""
    elements = [
        text(MARGIN, top + 16, panel["title"], 'font-size="15" font-weight="bold"'),
        text(MARGIN, top + 33, panel["caption"], f'font-size="12" fill="{CAPTION}"'),
    ]
    y = axis_top = top + 43
    fastest = max(each["records_per_second"] for each in panel["bars"])
    for each in panel["bars"]:
        length = LONGEST_BAR * each["records_per_second"] / fastest
        colour = PEER if each["is_peer"] else OURS
        elements.append(text(BARS_LEFT - 8, y + 17, each["label"], 'text-anchor="end"'))
        elements.append(f'<rect x="{BARS_LEFT}" y="{y + 3}" width="{length:.0f}" height="18" fill="{colour}"/>')
        elements.append(text(BARS_LEFT + length + 6, y + 17, f"{each['records_per_second']:,}"))
        y += ROW
    elements.append(f'<path d="M{BARS_LEFT} {axis_top}V{y}" stroke="{CAPTION}"/>')
    return elements, y


def draw(panels: dict[str, Panel], path: Path) -> None:
    """Write the chart. Its own white background keeps it readable on a dark page."""
    elements = [text(MARGIN, 30, "Records per second, on a separate linear scale for each panel")]
    for x, colour, name in ((500, OURS, "cursus-consumer"), (645, PEER, "other clients")):
        elements.append(f'<rect x="{x}" y="19" width="13" height="13" fill="{colour}"/>')
        elements.append(text(x + 19, 30, name))

    bottom = 30
    for panel in panels.values():
        drawn, bottom = draw_panel(panel, bottom + MARGIN)
        elements += drawn

    size = f'width="{WIDTH}" height="{bottom + MARGIN}"'
    style = f'font-family="Helvetica, Arial, sans-serif" font-size="13" fill="{TEXT}"'
    opening = f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {WIDTH} {bottom + MARGIN}" {style}>'
    background = f'<rect {size} rx="8" fill="white"/>'
    path.write_text("\n".join([opening, background, *elements, "</svg>\n"]), encoding="utf-8")


def stored() -> dict[str, Panel]:
    """Read the figures of each panel's last run."""
    panels: dict[str, Panel] = json.loads(FIGURES.read_text(encoding="utf-8"))
    return panels


def update(name: str, panel: Panel, path: Path) -> None:
    """Store a panel's figures, keep the other panels, and draw them all."""
    panels = stored() | {name: panel}
    FIGURES.write_text(json.dumps(panels, indent=2) + "\n", encoding="utf-8")
    draw(panels, path)


if __name__ == "__main__":
    draw(stored(), Path(sys.argv[1]))
