# tests/model: exhaustive check of the lease protocol (docs/design/lease-protocol.md)
model_tests = tests/model/run
TESTS += $(model_tests)
dist_check_SCRIPTS += tests/model/run
EXTRA_DIST += \
	tests/model/binding.py \
	tests/model/check.py \
	tests/model/creation.py \
	tests/model/expiry.py \
	tests/model/explore.py \
	tests/model/health.py \
	tests/model/timeout.py \
	tests/model/timing.py
