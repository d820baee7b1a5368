unit_tests += tests/unit/nameserver/querylog/test_querylog
