unit_tests += tests/unit/querylog/test_querylog
