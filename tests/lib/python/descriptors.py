"""A pytest plugin with the marker `descriptors(n)`, which skips a test unless a process may open n files.

A test without the marker must pass under a limit of 1,024. Count the server's needs too: it divides the limit among all
kinds of connections, and under that limit accepts only about 120 of each."""

import resource

import pytest

SOFT_LIMIT_MAX = 65536  # Some programs visit every possible descriptor, and the hard limit can be a billion.


def pytest_configure(config):
    config.addinivalue_line("markers", "descriptors(n): needs a limit of at least n open files, for itself or a server")
    # A login session starts with a soft limit of 1,024, and a far higher hard limit.
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, SOFT_LIMIT_MAX), hard))


def pytest_runtest_setup(item):
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    for marker in item.iter_markers("descriptors"):
        [needed] = marker.args
        if needed > limit:
            pytest.skip(f"needs {needed} file descriptors, but ulimit -Hn is {limit}")
