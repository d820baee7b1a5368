# Simulations run scenarios on a virtual clock and compare the results with text transcripts.
sim_tests = \
	tests/sim/test_cluster_checks \
	tests/sim/test_cluster_node \
	tests/sim/test_cluster_overrides \
	tests/sim/test_cluster_scenarios \
	tests/sim/test_durations \
	tests/sim/test_etcd_model \
	tests/sim/test_names \
	tests/sim/test_region_loss \
	tests/sim/test_registry
check_PROGRAMS += $(sim_tests)
TESTS += $(sim_tests)
slow_tests += \
	tests/sim/test_cluster$(EXEEXT) \
	tests/sim/test_cluster_failover$(EXEEXT) \
	tests/sim/test_everyday$(EXEEXT) \
	tests/sim/test_failover$(EXEEXT) \
	tests/sim/test_names_random$(EXEEXT) \
	tests/sim/test_registry_random$(EXEEXT) \
	tests/sim/test_registry_shared$(EXEEXT)
EXTRA_DIST += tests/sim/cluster tests/sim/cluster_node tests/sim/registry

tests_sim_test_registry_SOURCES = tests/sim/test_registry.c $(heap) tests/sim/transcript.c \
	tests/sim/transcript.h $(registry_fixture)
tests_sim_test_registry_LDADD = $(PURE_LIBS)
tests_sim_test_registry_LDFLAGS = $(WRAP_HEAP)
tests_sim_test_registry_random_SOURCES = tests/sim/test_registry_random.c
tests_sim_test_registry_random_LDADD = $(PURE_LIBS)
tests_sim_test_registry_shared_SOURCES = tests/sim/test_registry_shared.c tests/sim/shared_store.c tests/sim/shared_store.h
tests_sim_test_registry_shared_LDADD = $(PURE_LIBS)

tests_sim_test_failover_SOURCES = tests/sim/test_failover.c
tests_sim_test_failover_LDADD = $(PURE_LIBS) $(CMOCKA_LIBS)

tests_sim_test_region_loss_SOURCES = tests/sim/test_region_loss.c $(dns_fixture)
tests_sim_test_region_loss_LDADD = $(PURE_LIBS)

tests_sim_test_etcd_model_SOURCES = tests/sim/test_etcd_model.c $(etcd_model_sources)
tests_sim_test_etcd_model_LDADD = $(PURE_LIBS) $(CMOCKA_LIBS)

# One node with a scripted etcd and scripted peers; see tests/sim/lone_node.h
tests_sim_test_cluster_node_SOURCES = tests/sim/test_cluster_node.c tests/sim/lone_node.c tests/sim/lone_node.h \
	tests/sim/lone_module.c tests/sim/lone_module.h src/daemon/schema.c \
	tests/sim/scripted_etcd.c tests/sim/scripted_etcd.h tests/sim/trace.c tests/sim/trace.h tests/sim/transcript.c \
	tests/sim/transcript.h tests/lib/fakes/etcd_store.c tests/lib/fakes/etcd_store.h $(heap) $(fake_clock) $(fake_log)
tests_sim_test_cluster_node_LDADD = $(IO_LIBS)
tests_sim_test_cluster_node_LDFLAGS = $(WRAP_HEAP) $(WRAP_LOG) \
	-Wl,--wrap=etcd_open,--wrap=etcd_client_free,--wrap=etcd_client_check_certificates,--wrap=peers_new \
	-Wl,--wrap=peers_free,--wrap=peers_flush,--wrap=peers_reloaded,--wrap=peers_counts,--wrap=random_u64 \
	-Wl,--wrap=gethostname,--wrap=main_loop_wake,--wrap=main_loop_set_skew \
	-Wl,--wrap=ev_break,--wrap=sd_notify_send,--wrap=pthread_create \
	-Wl,--wrap=pthread_join,--wrap=sqlite_copy_write,--wrap=sqlite_copy_read,--wrap=answer_db_set_view \
	-Wl,--wrap=publish_nodes,--wrap=alerting_report,--wrap=alerting_check_certificate,--wrap=alerting_load_value \
	-Wl,--wrap=registry_set_host,--wrap=alerting_notifiers_of,--wrap=digest_write

# Cluster simulations; see tests/sim/simulation.h
node_sources = $(etcd_model_sources) tests/sim/node.c tests/sim/node.h tests/sim/node_peers.c tests/sim/node_store.c
simulation_sources = $(node_sources) \
	tests/sim/simulation.c tests/sim/simulation.h tests/sim/simulation_faults.c tests/sim/invariants.c tests/sim/invariants.h tests/sim/etcd_log.c \
	tests/sim/etcd_log.h
tests_sim_test_cluster_SOURCES = tests/sim/test_cluster.c $(simulation_sources)
tests_sim_test_cluster_LDADD = $(PURE_LIBS)
tests_sim_test_cluster_checks_SOURCES = tests/sim/test_cluster_checks.c $(simulation_sources)
tests_sim_test_cluster_checks_LDADD = $(PURE_LIBS)
tests_sim_test_cluster_failover_SOURCES = tests/sim/test_cluster_failover.c $(simulation_sources)
tests_sim_test_cluster_failover_LDADD = $(PURE_LIBS)
tests_sim_test_cluster_overrides_SOURCES = tests/sim/test_cluster_overrides.c $(simulation_sources)
tests_sim_test_cluster_overrides_LDADD = $(PURE_LIBS)
tests_sim_test_cluster_scenarios_SOURCES = tests/sim/test_cluster_scenarios.c tests/sim/transcript.c tests/sim/transcript.h $(simulation_sources)
tests_sim_test_cluster_scenarios_LDADD = $(PURE_LIBS)

# What names contain while hosts, backends, networks and servers fail; see tests/sim/world.h
world_sources = $(node_sources) $(dns_fixture) tests/sim/world.c tests/sim/world.h tests/sim/world_client.c \
	tests/sim/world_private.h tests/sim/world_server.c
world_libs = libagent.a $(CLIENT_LIBS) libbase_io.a $(PURE_LIBS) -lm
tests_sim_test_everyday_SOURCES = tests/sim/test_everyday.c tests/sim/everyday.c tests/sim/everyday.h \
	tests/sim/requests_judge.c tests/sim/requests_judge.h $(world_sources)
tests_sim_test_everyday_LDADD = $(world_libs)
tests_sim_test_durations_SOURCES = tests/sim/test_durations.c $(world_sources)
tests_sim_test_durations_LDADD = $(world_libs)
tests_sim_test_names_SOURCES = tests/sim/test_names.c tests/sim/expect.c tests/sim/expect.h $(world_sources)
tests_sim_test_names_LDADD = $(world_libs)
tests_sim_test_names_random_SOURCES = tests/sim/test_names_random.c tests/sim/names_judge.c tests/sim/names_judge.h \
	tests/sim/names_known.c tests/sim/names_known.h $(world_sources)
tests_sim_test_names_random_LDADD = $(world_libs)
