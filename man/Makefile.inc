dist_man_MANS += man/rollcall.1 man/rollcall-client.conf.5 man/rollcall-health.7 man/rollcall-protocol.7
dist_man_MANS += man/rollcall-services.5 man/rollcall-cluster.8 man/rollcall-resolver.8
if WITH_AGENT
dist_man_MANS += man/rollcall-agent.8
endif
if WITH_SERVER
dist_man_MANS += man/rollcalld.8 man/rollcalld.conf.5
endif
if WITH_HTTP
dist_man_MANS += man/rollcall-http.7
endif

# The rule is in src/daemon/Makefile.inc; Automake does not allow a conditional .PHONY there.
.PHONY: documents
