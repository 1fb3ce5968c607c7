"""Runs a case, step by step."""

import json
from collections.abc import Callable
from typing import Any

from cursus_consumer import Consumer
from support import Background

from case_runner.cases import Arguments, Failure, Mismatch, within
from case_runner.cluster_steps import ClusterSteps
from case_runner.consumer_steps import ConsumerSteps
from case_runner.handler_steps import HandlerSteps
from case_runner.query_steps import QuerySteps


class Runner(ClusterSteps, ConsumerSteps, HandlerSteps, QuerySteps):
    """Combines all steps, and adds those that run another step in the background."""

    def do_begin(self, step: Arguments) -> None:
        if step["as"] in self.begun:
            raise Mismatch(f"there is a step {step['as']!r} already")
        self.begun[step["as"]] = Background(lambda: self.run(step["step"]))

    def do_end(self, step: Arguments) -> None:
        running = self.begun.pop(step["step"])
        running.thread.join(within(step))
        if running.thread.is_alive():
            raise Mismatch(f"{step['step']!r} did not finish in time")
        running.result()


def run_case(case: Any, mode: str, make_consumer: Callable[..., Any] = Consumer) -> None:
    """Run a case. A failure names the case, the step and the mismatch."""
    about = f"{case['name']!r} ({mode})"
    context = Runner(case, mode, make_consumer)
    try:
        for number, step in enumerate(case["steps"], 1):
            try:
                context.run_with_watchdog(step)
            except Exception as problem:
                what = str(problem) if isinstance(problem, Mismatch) else repr(problem)
                message = f"{about}: step {number} of {len(case['steps'])}, {json.dumps(step)}: {what}"
                raise Failure(f"{message}\n{context.describe()}", number) from problem
        if context.begun:
            raise Failure(f"{about}: started without an end step: {list(context.begun)}", None)
    finally:
        context.end()
