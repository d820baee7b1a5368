unit_tests += tests/unit/access/test_tokens
