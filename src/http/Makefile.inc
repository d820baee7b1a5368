noinst_LIBRARIES += libhttp.a
# The options are always compiled in, so that a --without-http build can reject them with a specific error.
libhttp_a_SOURCES = src/http/options.c src/http/options.h

if WITH_HTTP
libhttp_a_SOURCES += \
	src/http/api/api.h \
	src/http/api/discovery.c \
	src/http/api/events.c \
	src/http/api/history.c \
	src/http/api/query.c \
	src/http/api/routes.c \
	src/http/api/services.c \
	src/http/api/status.c \
	src/http/cache.c \
	src/http/cache.h \
	src/http/consul/agent.c \
	src/http/consul/catalog.c \
	src/http/consul/change.c \
	src/http/consul/check.c \
	src/http/consul/consul.h \
	src/http/consul/draft.c \
	src/http/consul/draft.h \
	src/http/consul/external.c \
	src/http/consul/filter.c \
	src/http/consul/filter.h \
	src/http/consul/follow.c \
	src/http/consul/follow.h \
	src/http/consul/handlers.h \
	src/http/consul/health.c \
	src/http/consul/ids.c \
	src/http/consul/ids.h \
	src/http/consul/params.c \
	src/http/consul/regex.c \
	src/http/consul/regex.h \
	src/http/consul/register.c \
	src/http/consul/routes.c \
	src/http/consul/selectors.c \
	src/http/consul/status.c \
	src/http/consul/unsupported.c \
	src/http/consul/write.c \
	src/http/http.h \
	src/http/list.c \
	src/http/list.h \
	src/http/manual.c \
	src/http/manual.h \
	src/http/openapi/consul.c \
	src/http/openapi/document.c \
	src/http/openapi/native.c \
	src/http/openapi/parameters.c \
	src/http/openapi/schema.c \
	src/http/openapi/schema.h \
	src/http/origin.c \
	src/http/origin.h \
	src/http/page.c \
	src/http/route.c \
	src/http/routes.h \
	src/http/server.c \
	src/http/target.c \
	src/http/target.h \
	src/http/waiters.c \
	src/http/waiters.h

noinst_LIBRARIES += libhttp_io.a
libhttp_io_a_SOURCES = \
	src/http/io/metrics.c \
	src/http/io/module.c \
	src/http/io/module.h \
	src/http/io/server.c \
	src/http/io/server.h \
	src/http/io/server_exchange.c \
	src/http/io/server_peer.c \
	src/http/io/server_private.h \
	src/http/io/server_tls.c

# Embed the files of the web page in the server binary.
page_files = \
	src/http/page/index.html \
	src/http/page/style.css \
	src/http/page/icon.svg \
	src/http/page/main.js \
	src/http/page/net.js \
	src/http/page/changes.js \
	src/http/page/hosts.js \
	src/http/page/status.js \
	src/http/page/dom.js \
	src/http/page/services.js \
	src/http/page/instances.js \
	src/http/page/query.js
nodist_libhttp_a_SOURCES = embedded/page_files.c
CLEANFILES += embedded/page_files.c
EXTRA_DIST += $(page_files)

embedded/page_files.c: src/base/embed $(page_files)
	$(AM_V_GEN)$(MKDIR_P) embedded && (cd $(srcdir) && sh src/base/embed page_files $(page_files)) >$@.tmp && mv $@.tmp $@
endif
