# Fixtures (c/) and fake peers (fakes/) that several features use. A test adds them to its _SOURCES.
http_fixture = tests/lib/c/http_fixture.c tests/lib/c/http_fixture.h
protocol_fixture = tests/lib/c/protocol_fixture.c tests/lib/c/protocol_fixture.h
dns_fixture = tests/lib/c/dns_fixture.c tests/lib/c/dns_fixture.h
source_file = tests/lib/c/source_file.c tests/lib/c/source_file.h
capture = tests/lib/c/capture.c tests/lib/c/capture.h
grpc_target = tests/lib/fakes/grpc_target.c tests/lib/fakes/grpc_target.h
http_target = tests/lib/fakes/http_target.c tests/lib/fakes/http_target.h
registry_fixture = tests/lib/c/registry_fixture.c tests/lib/c/registry_fixture.h tests/lib/c/registry_fixture_private.h tests/lib/c/registry_fixture_overrides.c \
	tests/lib/c/registry_fixture_shared.c
etcd_model_sources = tests/lib/fakes/etcd_model.c \
	tests/lib/fakes/etcd_model.h tests/lib/fakes/etcd_model_private.h tests/lib/fakes/etcd_model_server.c \
	tests/lib/fakes/etcd_model_watch.c tests/lib/fakes/etcd_store.c tests/lib/fakes/etcd_store.h \
	tests/lib/c/virtual_time.c tests/lib/c/virtual_time.h
EXTRA_DIST += tests/lib/c/any_period.h tests/lib/c/config_text.h tests/lib/c/sample_result.h tests/lib/c/temporary.h tests/lib/fakes/look_up.c tests/lib/fakes/systemctl

# The fakes of the clock and of the log. The second also needs $(WRAP_LOG) in _LDFLAGS.
fake_clock = tests/lib/fakes/clock.c tests/lib/fakes/clock.h
fake_log = tests/lib/fakes/log.c tests/lib/fakes/log.h
WRAP_LOG = -Wl,--wrap=log_event

# To run libev's timers on that clock, add $(virtual_timers) to _SOURCES and $(WRAP_TIMERS) to _LDFLAGS.
virtual_timers = tests/lib/c/virtual_timers.c tests/lib/c/virtual_timers.h $(fake_clock)
WRAP_TIMERS = -Wl,--wrap=ev_now_update,--wrap=ev_timer_start,--wrap=ev_timer_stop,--wrap=ev_timer_again

# To count allocations, add $(heap) to _SOURCES and set _LDFLAGS to $(WRAP_HEAP).
heap = tests/lib/c/heap.c tests/lib/c/heap.h
WRAP_HEAP = $(AM_LDFLAGS) -Wl,--wrap=malloc -Wl,--wrap=calloc -Wl,--wrap=realloc -Wl,--wrap=strdup \
	-Wl,--wrap=strndup -Wl,--wrap=posix_memalign -Wl,--wrap=free

# To run the client on a virtual network, add $(client_network) to _SOURCES and set _LDFLAGS to $(WRAP_CLIENT_NETWORK).
client_network = tests/lib/fakes/client_network.c tests/lib/fakes/client_network.h $(fake_clock)
WRAP_CLIENT_NETWORK = $(AM_LDFLAGS) -Wl,--wrap=getaddrinfo,--wrap=freeaddrinfo,--wrap=socket \
	-Wl,--wrap=connect,--wrap=close,--wrap=getsockopt,--wrap=setsockopt,--wrap=getsockname,--wrap=getpeername \
	-Wl,--wrap=poll,--wrap=__poll_chk,--wrap=ppoll,--wrap=__ppoll_chk,--wrap=sleep,--wrap=nanosleep
