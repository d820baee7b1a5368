unit_tests += \
	tests/unit/cluster/test_faults \
	tests/unit/cluster/test_feed_codec \
	tests/unit/cluster/test_fields \
	tests/unit/cluster/test_peers \
	tests/unit/cluster/test_record \
	tests/unit/cluster/test_store

cluster_fixture = tests/unit/cluster/cluster_fixture.c tests/unit/cluster/cluster_fixture.h $(etcd_model_sources)

tests_unit_cluster_test_faults_SOURCES = tests/unit/cluster/test_faults.c $(cluster_fixture)
tests_unit_cluster_test_peers_SOURCES = tests/unit/cluster/test_peers.c $(fake_log) $(heap)
tests_unit_cluster_test_peers_LDFLAGS = $(WRAP_HEAP) $(WRAP_LOG) -Wl,--wrap=connect
tests_unit_cluster_test_peers_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_cluster_test_store_SOURCES = tests/unit/cluster/test_store.c $(cluster_fixture)
