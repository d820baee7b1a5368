"""Breadth-first search of a model's state space.

A model provides `initial` (a hashable state), `steps(state)`, which yields (description, next state) for every
possible step, and `is_violation(state)`.
"""
from collections import deque
from typing import NamedTuple


class Result(NamedTuple):
    n_states: int
    counterexample: list  # the steps of a shortest path to a violation; empty if there is none


def explore(model):
    """Visits every reachable state, or stops at the first violation."""
    reached_from = {model.initial: None}
    queue = deque([model.initial])
    while queue:
        state = queue.popleft()
        for description, successor in model.steps(state):
            if successor in reached_from:
                continue
            reached_from[successor] = (state, description)
            if model.is_violation(successor):
                return Result(len(reached_from), path_to(successor, reached_from))
            queue.append(successor)
    return Result(len(reached_from), [])


def path_to(state, reached_from):
    path = []
    while reached_from[state] is not None:
        state, description = reached_from[state]
        path.append(description)
    return path[::-1]
