# tests/system: the built programs with real clients, under pytest. First of all tests, since they wait while others run.
TESTS += tests/system/run
dist_check_SCRIPTS += tests/system/run
