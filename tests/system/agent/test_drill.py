"""Runs short schedules of the drill, and tests its judges with invented records. See tests/soak/drill."""

import os

import pytest

import cluster_faults
import drill
from drill_judge import (DEAD_ADDRESS, FAILED_LOOKUP, FALSE_ALERT, MISSED_ALERT, MISSING_PAGE, OUTAGE, SAMPLE_S,
                         STRANGER, Alert, Allowance, Lookup, Record, Sample, judge, judge_pages)
from drill_upgrade import UPGRADES

# The schedule of `make check`. drill_steps.py has all steps.
STEPS = ["deploy", "reboot", "restart_a_server", "restart_agent", "slow_backends", "block_one_host",
         "lose_each_server"]


def pass_drill(steps, logs):
    if reason := cluster_faults.skip_reason():
        pytest.skip(reason)
    result = drill.run(int(os.environ["ROLLCALL_SEED"]), steps, logs)
    if violations := result["violations"]:
        pytest.fail("\n".join(violations), pytrace=False)
    print(result["lookups"])


@pytest.mark.extended
@pytest.mark.seconds(600)
def test_short_schedule_keeps_every_service_reachable(tmp_path):
    pass_drill(STEPS, tmp_path)


@pytest.mark.seconds(600)
@pytest.mark.parametrize("step", [pytest.param("upgrade_standalone", marks=pytest.mark.costly), "upgrade_cluster"])
def test_an_upgrade_loses_nothing(previous_release, step, tmp_path):
    pass_drill([step], tmp_path)


def record_of(*phases, allowances=(), name="web"):
    """Each phase is (seconds, working addresses, the answer of each server that responds). An address is a letter."""
    record = Record(allowances=list(allowances))
    for seconds, working, answers in phases:
        for _ in range(int(seconds / SAMPLE_S)):
            by_server = {f"node{n}": set(answer) for n, answer in enumerate(answers)}
            record.samples.append(Sample(len(record.samples) * SAMPLE_S, {name: set(working)}, {name: by_server}))
    return record


HEALTHY = (10, "ab", ["ab", "ab"])


@pytest.mark.parametrize("phases, allowances, expected", [
    ([(5, "ab", ["a", "b"])], [], []),
    ([(5, "ab", ["ab"])], [], []),
    ([(0.5, "ab", ["ab", ""])], [], [(OUTAGE, 0.5, True)]),
    ([(5, "ab", [])], [], [(OUTAGE, 5, True)]),
    ([(5, "ab", ["", ""])], [Allowance("web", None, 10, 15)], [(OUTAGE, 5, False)]),
    ([(5, "", ["", ""]), (4, "a", ["", ""])], [], []),
    ([(5, "", ["", ""]), (7, "a", ["", ""])], [], [(OUTAGE, 2, True)]),
    ([(5, "a", ["b", "b"])], [Allowance("web", "b", 10, 15)], [(OUTAGE, 5, True), (DEAD_ADDRESS, 5, False)]),
    ([(9, "a", ["a", "ab"])], [Allowance("web", "b", 10, 15)], [(DEAD_ADDRESS, 9, True)]),
    ([(5, "a", ["ab", "ab"])], [Allowance("web", "a", 10, 15)], [(DEAD_ADDRESS, 5, True)]),
    ([(9, "a", ["a", "a"]), (1, "a", ["ab", "a"])], [Allowance("web", "b", 10, 15)], [(DEAD_ADDRESS, 1, True)]),
], ids=["one address is enough", "a dead server", "one empty answer", "no server responds", "an allowed outage",
        "a prompt return", "a late return", "only a dead address", "a late removal", "another address's allowance",
        "a dead address returns"])
def test_judges(phases, allowances, expected):
    findings = judge(record_of(HEALTHY, *phases, allowances=allowances))
    assert [(finding.kind, finding.seconds, finding.is_violation) for finding in findings] == expected


@pytest.mark.parametrize("stranger_s, is_violation", [(15, False), (20, True)])
def test_judge_of_strangers(stranger_s, is_violation):
    record = record_of(HEALTHY, (15 + stranger_s, "", ["b"]), allowances=[Allowance("web", "b", 10, 40)])
    record.strangers["b"].append((25, 60))
    assert [(finding.kind, finding.seconds, finding.is_violation) for finding in judge(record)] == [
        (DEAD_ADDRESS, 15, False), (STRANGER, stranger_s, is_violation)]


@pytest.mark.parametrize("answers, expected", [([], []), ([""], [OUTAGE])], ids=["silence", "an empty name"])
def test_downtime_of_the_only_server_excuses_only_silence(answers, expected):
    record = record_of(HEALTHY, (5, "ab", answers))
    record.downtimes, record.lookups = [(10, 15)], [Lookup(12, "web", 0.2, True, "glibc")]
    assert [finding.kind for finding in judge(record)] == expected


DOWN, UP = ("service_down", "critical"), ("service_up", "info")
SHORTAGE = ("shortage", "critical")


@pytest.mark.parametrize("name, messages, is_missing", [
    ("db", [(60, DOWN, None)], False),
    ("db", [], True),
    ("db", [(70, DOWN, None)], True),
    ("db", [(40, DOWN, None), (70, UP, None)], True),
    ("db", [(60, SHORTAGE, "tag primary")], True),
    ("primary.db", [(60, SHORTAGE, "tag primary")], False),
    ("primary.db", [(60, DOWN, None)], False),
    ("primary.db", [], True),
    ("canary.db", [], False),
], ids=["paged", "missed", "late", "a false recovery", "only a tag has paged", "a tag has paged",
        "the tag's service has paged", "a tag is missed", "a registered tag"])
def test_judge_of_pages_does_not_depend_on_an_empty_name(name, messages, is_missing):
    record = record_of(HEALTHY, (70, "", ["ab"]), name=name)
    record.check_tags = ("primary.db",)
    record.alerts = [Alert(at, *kind, "db", id, "") for at, kind, id in messages]
    assert [finding.kind for finding in judge_pages(record)] == [MISSING_PAGE] * is_missing


@pytest.mark.parametrize("outage_s, is_clean, messages, expected", [
    (30, False, [(20, DOWN), (50, UP)], []),
    (30, False, [], [MISSED_ALERT]),
    (30, False, [(20, DOWN)], [MISSED_ALERT, FALSE_ALERT]),
    (30, False, [(15, DOWN), (20, UP), (25, DOWN), (50, UP)], [MISSED_ALERT]),
    (30, False, [(5, DOWN), (50, UP)], []),
    (8, False, [], []),
    (30, True, [], []),
    (30, True, [(20, DOWN), (50, UP)], [FALSE_ALERT]),
], ids=["paged", "missed", "no recovery", "paged twice", "paged before the name was empty", "brief", "a clean stop",
        "a clean stop has paged"])
def test_judge_of_alerts(outage_s, is_clean, messages, expected):
    record = record_of(HEALTHY, (outage_s, "", ["", ""]), HEALTHY)
    record.alerts = [Alert(at, *kind, "web", None, "") for at, kind in messages]
    record.uneventful = [(0, 60)] if is_clean else []
    assert [finding.kind for finding in judge(record)] == expected


def test_judge_of_lookups():
    record = record_of(HEALTHY)
    record.lookups = [Lookup(1, "web", 0.2, False, "glibc"), Lookup(2, "web", 15, True, "musl")]
    assert [(finding.kind, finding.begin, finding.is_violation) for finding in judge(record)] == [
        (FAILED_LOOKUP, 2, True)]


def test_default_schedules_have_every_step():
    planned = {step for seed in range(1, 31) for step in drill.make_plan(seed)}
    assert planned == set(drill.STEPS) - set(UPGRADES)


def test_failure_names_the_seed_and_the_step_and_has_a_timeline():
    record = record_of(HEALTHY, (1, "ab", ["ab", "ab"]), (2, "ab", ["ab", ""]))
    record.events.append((10, "the port is blocked"))
    [violation] = drill.report(7, ["deploy", "block_one_host"], [0, 10], None, record)["violations"]
    assert [" ".join(line.split()) for line in violation.splitlines()] == [
        "seed 7, step 2 (block_one_host):",
        "web had no working address for 2.0 s, of which 2.0 s were not allowed",
        "0.0 web works at a b; DNS: a b",
        "0.0 the port is blocked",
        "1.0 web works at a b; node0: a b; node1: none"]
