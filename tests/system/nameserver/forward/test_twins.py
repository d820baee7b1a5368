"""While a host's name servers fail and change, other names resolve as they would without the local resolver.

`make check-twins TWINS_SEEDS="FIRST LAST"` runs other schedules. With one seed, it prints every lookup."""

import collections
import concurrent.futures
import itertools
import os
import pathlib
import subprocess
import time

import pytest

import hosts
import twin_hosts
from local_resolver import build_musl_client
from source_tree import source_path
from tools import Tool
from twin_hosts import FAILED, MISSING, PUBLIC, Schedule, during

pytestmark = [pytest.mark.third_party, pytest.mark.seconds(3600)]

SCHEDULES_AT_ONCE = 20


@pytest.fixture
def programs(tmp_path):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    Tool("musl-gcc")
    Tool("gcc").accepts("-o", tmp_path / "glibc", source_path("tests/lib/fakes/look_up.c"))
    go = Tool("go")
    subprocess.run([go.program, "build", "-o", tmp_path / "go", pathlib.Path(__file__).with_name("look_up.go")],
                   env={"GOCACHE": str(tmp_path / "go-cache"), **go.env, "CGO_ENABLED": "0"}, check=True)
    return {"glibc": tmp_path / "glibc", "musl": build_musl_client(tmp_path), "go": tmp_path / "go"}


def is_worse(schedule, plain, local):
    return local.outcome != plain.outcome and local.outcome not in schedule.true_outcomes(local)


def describe_outcome(schedule, result):
    if result.outcome in schedule.true_outcomes(result):
        return "the truth"
    if result.outcome == FAILED:
        return "a failure"
    if result.outcome == PUBLIC.get(result.name, MISSING):
        return "the public answer"
    return "a stale or changed answer"


def describe_kind(schedule, plain, local):
    first, *spares = (during(each, local.start_s, local.end_s) for each in schedule.conditions)
    has_faulty_spare = any(condition.kind != "healthy" for condition in itertools.chain(*spares))
    return (f"{describe_outcome(schedule, local)} instead of {describe_outcome(schedule, plain)}; "
            f"first server {first[0].kind}{', and a faulty spare' if has_faulty_spare else ''}")


def print_lookups(schedule, client, pairs):
    print(f"\n{client}, without and with the resolver:\n{schedule}")
    for plain, local in pairs:
        outcomes = [f"{each.end_s - each.start_s:5.1f} s {each.outcome or 'missing':38}" for each in (plain, local)]
        print(f"{local.start_s:6} {local.name:20}", *outcomes, "WORSE" if is_worse(schedule, plain, local) else "")


def run_side_by_side(schedules, programs):
    with concurrent.futures.ProcessPoolExecutor(min(len(schedules), SCHEDULES_AT_ONCE)) as pool:
        futures = []
        for schedule in schedules:
            futures.append(pool.submit(twin_hosts.run, schedule, programs))
            time.sleep(1)  # Setting up all hosts at once would delay the first lookups.
    return [future.result() for future in futures]


def compare(programs, seeds, allowed_share):
    schedules = [Schedule(seed) for seed in seeds]
    runs = run_side_by_side(schedules, programs)
    total = sum(len(schedule.lookups) for schedule in schedules if schedule.has_faults)
    complaints = []
    for client in programs:
        if len(schedules) == 1:
            print_lookups(schedules[0], client, runs[0][client])
        worse = [(schedule, *pair) for schedule, run in zip(schedules, runs) for pair in run[client]
                 if is_worse(schedule, *pair)]
        without_faults = sum(not schedule.has_faults for schedule, _, _ in worse)
        summary = f"{client}: {len(worse) - without_faults} of {total} worse with faults, and {without_faults} without"
        print(f"\n{summary}")
        kinds = collections.defaultdict(list)
        for schedule, plain, local in worse:
            kinds[describe_kind(schedule, plain, local)].append(f"seed {schedule.seed} at {local.start_s} s")
        for kind, examples in sorted(kinds.items(), key=lambda item: -len(item[1])):
            print(f"{len(examples):5} {kind} ({examples[0]})")
        if without_faults or len(worse) > allowed_share * total:
            complaints.append(summary)
    if complaints:
        pytest.fail("\n".join(complaints), pytrace=False)


@pytest.mark.costly
def test_few_lookups_are_worse_in_fixed_schedules(programs):
    compare(programs, range(5, 11), 0.04)


@pytest.mark.soak
def test_few_lookups_are_worse_in_many_schedules(programs):
    first, last = map(int, os.environ.get("TWINS_SEEDS", "1 60").split())
    compare(programs, range(first, last + 1), 0.02)
