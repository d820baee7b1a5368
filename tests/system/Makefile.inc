# System tests run the built programs against real clients under pytest. They start first because they are mostly idle
# and can overlap with the other tests.
TESTS += tests/system/run
dist_check_SCRIPTS += tests/system/run
