# The parts are joined in this order, so that the installed script needs no other file.
setup_parts = \
	$(srcdir)/src/setup/base.sh \
	$(srcdir)/src/setup/certificates.sh \
	$(srcdir)/src/setup/invitation.sh \
	$(srcdir)/src/setup/tokens.sh \
	$(srcdir)/src/setup/etcd.sh \
	$(srcdir)/src/setup/services.sh \
	$(srcdir)/src/setup/local_resolver.sh \
	$(srcdir)/src/setup/resolved.sh \
	$(srcdir)/src/setup/consul_agent.sh \
	$(srcdir)/src/setup/docker_networks.sh \
	$(srcdir)/src/setup/resolver_checks.sh \
	$(srcdir)/src/setup/resolver.sh \
	$(srcdir)/src/setup/standalone.sh \
	$(srcdir)/src/setup/rebuild.sh \
	$(srcdir)/src/setup/init.sh \
	$(srcdir)/src/setup/hosts.sh \
	$(srcdir)/src/setup/main.sh
EXTRA_DIST += src/setup
bin_SCRIPTS = rollcall-cluster rollcall-resolver
CLEANFILES += $(bin_SCRIPTS)
$(bin_SCRIPTS): $(setup_parts) Makefile
	$(AM_V_GEN)$(fill_paths) $(setup_parts) > $@.new && chmod +x $@.new && mv $@.new $@
