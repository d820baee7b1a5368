"""A pytest plugin that decides which failures tests/runner/retry_once may retry, and whether a skipped test is a
failure. It also lists the measurements that waiting.sometimes() repeated.

A test of an invariant is never retried, because a race that loses data may not recur even with the same seed. Such
tests have the marker `invariant` or a path that is listed here. Sanitizer reports and crashed servers are final too."""

import os
import random
import re
from pathlib import Path

import pytest

from waiting import FailedAttempt

# All tests in these directories and files count as marked `invariant`.
INVARIANT_PATHS = {"access", "cluster", "publish", "store", "sys", "test_backup.py", "test_backup_records.py",
                   "test_http_cluster.py", "test_upgrade.py", "test_upgrade_failures.py"}

failures = []
failed_attempts = []
# See tests/runner/steps.sh. Workers and the programs under test must not inherit it.
announcements = os.environ.pop("TESTS_FAILURES", None)


def without_group(nodeid):
    """Removes the suffix that pytest-xdist adds to the ID of a grouped test."""
    return re.sub(r"@[^\]]*$", "", nodeid)


def pytest_configure(config):
    config.addinivalue_line("markers", "invariant: tests lost writes, linearizability or access; it is never retried")
    os.environ.setdefault("ROLLCALL_SEED", str(random.SystemRandom().randrange(1 << 32)))  # workers inherit it
    random.seed(os.environ["ROLLCALL_SEED"])


def pytest_itemcollected(item):
    if INVARIANT_PATHS.intersection(item.path.parts[-2:]):
        item.add_marker("invariant")
    action = "error" if item.get_closest_marker("invariant") else "always"
    item.add_marker(pytest.mark.filterwarnings(f"{action}::waiting.FailedAttempt"))


def pytest_collection_modifyitems(items):
    if os.path.exists(os.environ.get("TESTS_FAILED", "")):
        failed = Path(os.environ["TESTS_FAILED"]).read_text(encoding="utf-8").splitlines()
        items[:] = [item for item in items if without_group(item.nodeid) in failed]
        assert len(items) == len(failed), f"cannot find all of the tests to retry: {failed}"


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    random.seed(os.environ["ROLLCALL_SEED"] + without_group(item.nodeid))


def reject_skip(report):
    if report.skipped and os.environ.get("ROLLCALL_TESTS_REQUIRED"):
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr
        report.outcome, report.longrepr = "failed", f"{reason} (a failure, because ROLLCALL_TESTS_REQUIRED is set)"
        vars(report).pop("wasxfail", None)


@pytest.hookimpl(hookwrapper=True)
def pytest_make_collect_report():
    reject_skip((yield).get_result())


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    """Fixtures detect a crashed server during teardown, so a failure there is also final."""
    report = (yield).get_result()
    report.may_retry = report.failed and report.when != "teardown" and not item.get_closest_marker("invariant")
    reject_skip(report)


def pytest_runtest_logreport(report):
    if report.failed:
        failures.append(report)
    if report.failed and announcements:
        crash = getattr(report.longrepr, "reprcrash", None)
        reason = (crash.message if crash else report.longreprtext).partition("\n")[0]
        with open(announcements, "a", encoding="utf-8") as file:
            print(f"{without_group(report.nodeid)}: {reason}", file=file)


pytest_collectreport = pytest_runtest_logreport


def pytest_warning_recorded(warning_message, nodeid):
    if warning_message.category is FailedAttempt:
        failed_attempts.append(f"{without_group(nodeid)}: {warning_message.message}")


def pytest_terminal_summary(terminalreporter):
    for attempt in failed_attempts:
        terminalreporter.write_line(f"repeated measurement: {attempt}")
    terminalreporter.write_line(f"ROLLCALL_SEED={os.environ['ROLLCALL_SEED']}")


def pytest_sessionfinish(session):
    if ("TESTS_FAILED" in os.environ and not hasattr(session.config, "workerinput")
            and session.exitstatus == pytest.ExitCode.TESTS_FAILED
            and all(getattr(report, "may_retry", False) for report in failures)):
        Path(os.environ["TESTS_FAILED"]).write_text("".join(without_group(r.nodeid) + "\n" for r in failures),
                                                    encoding="utf-8")
