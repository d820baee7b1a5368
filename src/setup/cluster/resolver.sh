# Lets rollcall-resolver take the steps that concern this host's resolver.

# A signal may have reached only this script. The other one must undo its changes while $tmp still exists.
end_resolver_step() {
    jobs -pr | xargs -r kill || :
    wait
}

# The step gets this command's options, and what this host is, which a dry run has not saved. It runs in the background,
# because bash handles no signal while it waits for a command in the foreground.
resolver_step() { # STEP of run_cluster_step
    local before=$on_failure
    declare -p program command tmp is_dry_run is_forced is_json wait_deadline client_options verified_names \
        credentials role address servers >"$tmp/variables"
    on_failure=end_resolver_step
    ROLLCALL_CLUSTER_VARIABLES=$tmp/variables "$bin/rollcall-resolver" "$1" &
    wait $!
    on_failure=$before
}

check_resolver_options() { [ -z "$with_resolver" ] || resolver_step check-start; }
