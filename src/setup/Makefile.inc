# The parts are joined in this order, so that an installed script reads no other file.
setup_common_parts = \
	$(srcdir)/src/setup/base.sh \
	$(srcdir)/src/setup/files.sh \
	$(srcdir)/src/setup/host.sh \
	$(srcdir)/src/setup/arguments.sh
setup_cluster_parts = \
	$(srcdir)/src/setup/cluster/base.sh \
	$(srcdir)/src/setup/cluster/identity.sh \
	$(srcdir)/src/setup/cluster/client.sh \
	$(srcdir)/src/setup/cluster/settings.sh \
	$(srcdir)/src/setup/cluster/certificates.sh \
	$(srcdir)/src/setup/cluster/ca.sh \
	$(srcdir)/src/setup/cluster/invitation.sh \
	$(srcdir)/src/setup/cluster/tokens.sh \
	$(srcdir)/src/setup/cluster/etcd.sh \
	$(srcdir)/src/setup/cluster/node.sh \
	$(srcdir)/src/setup/cluster/agent.sh \
	$(srcdir)/src/setup/cluster/resolver.sh \
	$(srcdir)/src/setup/cluster/standalone.sh \
	$(srcdir)/src/setup/cluster/handover.sh \
	$(srcdir)/src/setup/cluster/old_tokens.sh \
	$(srcdir)/src/setup/cluster/hosts.sh \
	$(srcdir)/src/setup/cluster/rebuild.sh \
	$(srcdir)/src/setup/cluster/init.sh \
	$(srcdir)/src/setup/cluster/restore.sh \
	$(srcdir)/src/setup/cluster/list.sh \
	$(srcdir)/src/setup/cluster/invite.sh \
	$(srcdir)/src/setup/cluster/join.sh \
	$(srcdir)/src/setup/cluster/refresh.sh \
	$(srcdir)/src/setup/cluster/renew.sh \
	$(srcdir)/src/setup/cluster/remove.sh \
	$(srcdir)/src/setup/cluster/leave.sh \
	$(srcdir)/src/setup/cluster/main.sh
setup_resolver_parts = \
	$(srcdir)/src/setup/resolver/local_resolver.sh \
	$(srcdir)/src/setup/resolver/servers.sh \
	$(srcdir)/src/setup/resolver/resolv_conf.sh \
	$(srcdir)/src/setup/resolver/resolved.sh \
	$(srcdir)/src/setup/resolver/managers.sh \
	$(srcdir)/src/setup/resolver/consul_agent.sh \
	$(srcdir)/src/setup/resolver/docker_networks.sh \
	$(srcdir)/src/setup/resolver/published_ports.sh \
	$(srcdir)/src/setup/resolver/checks.sh \
	$(srcdir)/src/setup/resolver/enable.sh \
	$(srcdir)/src/setup/resolver/disable.sh \
	$(srcdir)/src/setup/resolver/upgrade.sh \
	$(srcdir)/src/setup/resolver/main.sh
EXTRA_DIST += src/setup
bin_SCRIPTS = rollcall-cluster rollcall-resolver
CLEANFILES += $(bin_SCRIPTS)
into_script = > $@.new && chmod +x $@.new && mv $@.new $@
rollcall-cluster: $(setup_common_parts) $(setup_cluster_parts) Makefile
	$(AM_V_GEN)$(fill_paths) $(setup_common_parts) $(setup_cluster_parts) $(into_script)
rollcall-resolver: $(setup_common_parts) $(setup_resolver_parts) Makefile
	$(AM_V_GEN)$(fill_paths) $(setup_common_parts) $(setup_resolver_parts) $(into_script)
