unit_tests += tests/unit/nameserver/querylog/test_querylog
unit_tests += tests/unit/nameserver/querylog/test_callers
