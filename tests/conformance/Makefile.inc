# Conformance tests run the same cases against every implementation of an interface.
check_PROGRAMS += tests/conformance/test_store
TESTS += tests/conformance/test_store
tests_conformance_test_store_SOURCES = tests/conformance/test_store.c $(heap)
tests_conformance_test_store_LDFLAGS = $(WRAP_HEAP)
tests_conformance_test_store_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)

# Without $(EXEEXT), Automake would expand this variable itself, and `make check etcd_tests=` would have no effect.
etcd_tests = tests/conformance/test_etcd$(EXEEXT)
check_PROGRAMS += $(etcd_tests)
TESTS += $(etcd_tests)
etcd_body = tests/conformance/test_etcd.c tests/conformance/etcd_driver.h
etcd_members = tests/conformance/etcd_members.c tests/conformance/etcd_members.h
tests_conformance_test_etcd_SOURCES = $(etcd_body) tests/conformance/etcd_server_driver.c $(etcd_members)
tests_conformance_test_etcd_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)

etcd_tests += tests/conformance/test_etcd_faults$(EXEEXT)
etcd_fixture = tests/conformance/etcd_fixture.c tests/conformance/etcd_fixture.h $(etcd_members)
tests_conformance_test_etcd_faults_SOURCES = tests/conformance/test_etcd_faults.c $(etcd_fixture)
tests_conformance_test_etcd_faults_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)

etcd_tests += tests/conformance/test_etcd_auth$(EXEEXT)
tests_conformance_test_etcd_auth_SOURCES = tests/conformance/test_etcd_auth.c tests/conformance/certificates.c tests/conformance/certificates.h \
	tests/conformance/etcd_admin.c tests/conformance/etcd_admin.h $(etcd_fixture)
tests_conformance_test_etcd_auth_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)

check_PROGRAMS += tests/conformance/test_etcd_model
TESTS += tests/conformance/test_etcd_model
tests_conformance_test_etcd_model_SOURCES = $(etcd_body) tests/conformance/etcd_model_driver.c $(etcd_model_sources)
tests_conformance_test_etcd_model_LDADD = $(PURE_LIBS) $(CMOCKA_LIBS)
