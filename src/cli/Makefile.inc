noinst_LIBRARIES += libcli.a
libcli_a_SOURCES = \
	src/cli/backup/private_settings.c \
	src/cli/backup/private_settings.h \
	src/cli/backup/rotation.c \
	src/cli/backup/rotation.h \
	src/cli/backup/source.c \
	src/cli/backup/source.h \
	src/cli/child.c \
	src/cli/child.h \
	src/cli/cli.c \
	src/cli/cli.h \
	src/cli/cmd/alerts.c \
	src/cli/cmd/backup.c \
	src/cli/cmd/config.c \
	src/cli/cmd/deregister.c \
	src/cli/cmd/doctor.c \
	src/cli/cmd/drain.c \
	src/cli/cmd/events.c \
	src/cli/cmd/explain.c \
	src/cli/cmd/export.c \
	src/cli/cmd/flush.c \
	src/cli/cmd/forget.c \
	src/cli/cmd/hosts.c \
	src/cli/cmd/import.c \
	src/cli/cmd/internal.c \
	src/cli/cmd/ls.c \
	src/cli/cmd/notify.c \
	src/cli/cmd/pick.c \
	src/cli/cmd/queries.c \
	src/cli/cmd/register.c \
	src/cli/cmd/renew.c \
	src/cli/cmd/report.c \
	src/cli/cmd/restore.c \
	src/cli/cmd/run.c \
	src/cli/cmd/set.c \
	src/cli/cmd/silence.c \
	src/cli/cmd/status.c \
	src/cli/cmd/table.c \
	src/cli/cmd/table.h \
	src/cli/cmd/token.c \
	src/cli/cmd/watch.c \
	src/cli/config/config_file.c \
	src/cli/config/config_file.h \
	src/cli/connection.c \
	src/cli/connection.h \
	src/cli/doctor/address.c \
	src/cli/doctor/agents.c \
	src/cli/doctor/alias.c \
	src/cli/doctor/balance.c \
	src/cli/doctor/certificates.c \
	src/cli/doctor/containers.c \
	src/cli/doctor/dns_query.c \
	src/cli/doctor/dns_query.h \
	src/cli/doctor/doctor.c \
	src/cli/doctor/doctor.h \
	src/cli/doctor/files.c \
	src/cli/doctor/host.c \
	src/cli/doctor/host_files.c \
	src/cli/doctor/host_files.h \
	src/cli/doctor/local_resolver.c \
	src/cli/doctor/lookup.c \
	src/cli/doctor/ports.c \
	src/cli/doctor/recovery.c \
	src/cli/doctor/search.c \
	src/cli/doctor/server.c \
	src/cli/doctor/services.c \
	src/cli/doctor/shares.c \
	src/cli/doctor/shares.h \
	src/cli/doctor/snippet.c \
	src/cli/doctor/snippet.h \
	src/cli/doctor/virtual.c \
	src/cli/drain/coverage.c \
	src/cli/drain/coverage.h \
	src/cli/drain/disruption.c \
	src/cli/drain/disruption.h \
	src/cli/drain/instance_port.c \
	src/cli/drain/instance_port.h \
	src/cli/drain/probation.c \
	src/cli/drain/probation.h \
	src/cli/events/stream.c \
	src/cli/events/stream.h \
	src/cli/export/catalog.c \
	src/cli/export/catalog.h \
	src/cli/export/export.c \
	src/cli/export/export.h \
	src/cli/export/follow.c \
	src/cli/export/format.h \
	src/cli/export/format_balancers.c \
	src/cli/export/format_hosts.c \
	src/cli/export/format_prometheus.c \
	src/cli/export/format_services.c \
	src/cli/export/format_zone.c \
	src/cli/export/formats.c \
	src/cli/export/output.c \
	src/cli/export/output.h \
	src/cli/export/static_records.c \
	src/cli/export/static_records.h \
	src/cli/import/memory.c \
	src/cli/import/memory.h \
	src/cli/import/registrar.c \
	src/cli/import/registrar.h \
	src/cli/input/endpoint.c \
	src/cli/input/endpoint.h \
	src/cli/input/host.c \
	src/cli/input/host.h \
	src/cli/input/instance.c \
	src/cli/input/instance.h \
	src/cli/input/selection.c \
	src/cli/input/selection.h \
	src/cli/input/service.c \
	src/cli/input/service.h \
	src/cli/input/suggest.c \
	src/cli/input/suggest.h \
	src/cli/json.c \
	src/cli/json.h \
	src/cli/list/checks.c \
	src/cli/list/dotted.c \
	src/cli/list/dotted.h \
	src/cli/list/hosts.c \
	src/cli/list/instances.c \
	src/cli/list/owners.c \
	src/cli/list/owners.h \
	src/cli/list/services.c \
	src/cli/list/steering.c \
	src/cli/list/steering.h \
	src/cli/list/tables.h \
	src/cli/overrides.c \
	src/cli/overrides.h \
	src/cli/packed.c \
	src/cli/packed.h \
	src/cli/queries/callers.c \
	src/cli/queries/callers.h \
	src/cli/queries/rankings.c \
	src/cli/queries/rankings.h \
	src/cli/register/keepalive.c \
	src/cli/register/keepalive.h \
	src/cli/register/loopback_check.c \
	src/cli/register/loopback_check.h \
	src/cli/register/registration.c \
	src/cli/register/registration.h \
	src/cli/server_tour.c \
	src/cli/server_tour.h \
	src/cli/status/cluster_status.c \
	src/cli/status/cluster_status.h \
	src/cli/status/status_summary.c \
	src/cli/status/status_summary.h \
	src/cli/token/create.c \
	src/cli/token/file.c \
	src/cli/token/file.h \
	src/cli/token/remains.c \
	src/cli/token/token.h
# `rollcall` does not link libsys.a, which needs the event loop.
libcli_a_SOURCES += src/platform/sys/sd_notify.c

# Embed the files in contrib/resolver, which `rollcall doctor` prints as suggested fixes.
snippet_files = \
	contrib/resolver/bind.conf \
	contrib/resolver/coredns.conf \
	contrib/resolver/dnsmasq.conf \
	contrib/resolver/kresd.conf \
	contrib/resolver/networkmanager.conf \
	contrib/resolver/nsswitch.conf \
	contrib/resolver/powerdns.conf \
	contrib/resolver/resolv.conf \
	contrib/resolver/resolved.conf \
	contrib/resolver/unbound.conf
nodist_libcli_a_SOURCES = embedded/snippet_files.c
CLEANFILES += embedded/snippet_files.c

embedded/snippet_files.c: src/base/embed $(snippet_files)
	$(AM_V_GEN)$(MKDIR_P) embedded && (cd $(srcdir) && sh src/base/embed snippet_files $(snippet_files)) >$@.tmp && mv $@.tmp $@

bin_PROGRAMS += rollcall
rollcall_SOURCES = src/cli/main.c
CLI_LIBS = libcli.a libvirtual.a $(CLIENT_LIBS)
rollcall_LDADD = $(CLI_LIBS) libservicefile.a libaccess.a libregistry.a libspec.a libdns.a libbase_io.a libbase.a \
	$(LDNS_LIBS) $(JANSSON_LIBS) $(OPENSSL_LIBS)
