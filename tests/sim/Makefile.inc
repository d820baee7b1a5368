# Simulations run scenarios on a virtual clock and compare the results with text transcripts.
sim_tests = \
	tests/sim/test_cluster \
	tests/sim/test_cluster_story \
	tests/sim/test_etcd_model \
	tests/sim/test_region_loss \
	tests/sim/test_registry \
	tests/sim/test_registry_random \
	tests/sim/test_registry_shared
check_PROGRAMS += $(sim_tests)
TESTS += $(sim_tests)
EXTRA_DIST += tests/sim/cluster tests/sim/registry

tests_sim_test_registry_SOURCES = tests/sim/test_registry.c $(heap) tests/sim/transcript.c \
	tests/sim/transcript.h $(world)
tests_sim_test_registry_LDADD = $(PURE_LIBS)
tests_sim_test_registry_LDFLAGS = $(WRAP_HEAP)
tests_sim_test_registry_random_SOURCES = tests/sim/test_registry_random.c
tests_sim_test_registry_random_LDADD = $(PURE_LIBS)
tests_sim_test_registry_shared_SOURCES = tests/sim/test_registry_shared.c tests/sim/shared_store.c tests/sim/shared_store.h
tests_sim_test_registry_shared_LDADD = $(PURE_LIBS)

tests_sim_test_region_loss_SOURCES = tests/sim/test_region_loss.c $(scene)
tests_sim_test_region_loss_LDADD = $(PURE_LIBS)

tests_sim_test_etcd_model_SOURCES = tests/sim/test_etcd_model.c $(etcd_model_sources)
tests_sim_test_etcd_model_LDADD = $(PURE_LIBS) $(CMOCKA_LIBS)

# Cluster simulations; see tests/sim/trial.h
trial_sources = $(etcd_model_sources) tests/sim/node.c tests/sim/node.h tests/sim/node_peers.c tests/sim/node_store.c \
	tests/sim/trial.c tests/sim/trial.h tests/sim/trial_faults.c tests/sim/truth.c tests/sim/truth.h tests/sim/witness.c \
	tests/sim/witness.h
tests_sim_test_cluster_SOURCES = tests/sim/test_cluster.c $(trial_sources)
tests_sim_test_cluster_LDADD = $(PURE_LIBS)
tests_sim_test_cluster_story_SOURCES = tests/sim/test_cluster_story.c tests/sim/transcript.c tests/sim/transcript.h $(trial_sources)
tests_sim_test_cluster_story_LDADD = $(PURE_LIBS)
