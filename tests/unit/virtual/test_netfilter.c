/* Tests how the loader copes with the output of nft and conntrack, and with a failing disk. Shell scripts stand in for
 * the programs. The tests in test_virtual_rules.py and test_virtual_connections.py run the real ones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/signals.h"
#include "virtual/loader.h"
#include "virtual/netfilter/conntrack.h"
#include "virtual/netfilter/ruleset.h"
#include "tests/lib/c/capture.h"
#include "tests/lib/c/temporary.h"
#include "tests/lib/fakes/clock.h"

static char directory[96]; /* the working directory, and all of $PATH */

static int setup(void **state)
{
    assert_non_null(mkdtemp(temporary_template(directory, sizeof(directory))));
    setenv("PATH", directory, 1);
    return chdir(directory);
}

static int teardown(void **state)
{
    unlink("nft");
    unlink("conntrack");
    unlink("state/rules");
    rmdir("state");
    return rmdir(directory);
}

static void install(const char *program, const char *script)
{
    FILE *file = fopen(program, "w");
    assert_non_null(file);
    fprintf(file, "#!/bin/sh\n%s\n", script);
    assert_int_equal(fclose(file), 0);
    assert_int_equal(chmod(program, 0700), 0);
}

static void a_failure_of_nft_has_its_reason_in_one_line(void **state)
{
    struct buf rules = {0};
    struct err e;
    install("nft", "printf 'syntax error\\n  ^^^\\n' >&2; exit 1");
    buf_puts(&rules, "nonsense\n");
    assert_int_equal(netfilter_load(&rules, &e), ERR_UNAVAILABLE);
    assert_non_null(strstr(e.text, "syntax error"));
    assert_null(strchr(e.text, '^'));
    buf_fini(&rules);
}

/* conntrack prints its summary before it flushes the end of the listing. */
static void a_listing_has_only_the_valid_pending_and_open_connections(void **state)
{
    struct buf listing = {0};
    struct err e;
    install("conntrack",
            "echo tcp 6 9 TIME_WAIT src=10.0.0.9 dst=198.18.0.1 sport=6 dport=80 src=10.1.0.2 dst=10.0.0.9 sport=81\n"
            "echo tcp 6 9 SYN_SENT src=10.0.0.9 dst=198.18.0.1 sport=7 dport=80 src=10.1.0.256 dst=10.0.0.9 sport=81\n"
            "echo tcp 6 9 SYN_SENT src=10.0.0.9 dst=198.18.0.1 sport=7 dport=80 src=10.1.0.2\n"
            "echo tcp 6 9 SYN_SENT src=10.0.0.9 dst=198.18.0.1 sport=7 dport=80 src=10.1.0.2 dst=10.0.0.9 sport=81\n"
            "printf 'tcp 6 9 FIN_WAIT src=fd02::9 dst=fd00::1 sport=8 dport=80 packets=3 bytes=9 src=fd01:'\n"
            "echo conntrack: 5 flow entries have been shown. >&2\n"
            "echo :2 dst=fd02::9 sport=65535 dport=8 packets=5 bytes=9");
    assert_int_equal(netfilter_list(false, false, &listing, &e), 0);
    const struct tracked_connection *all = (const void *)listing.data;
    assert_int_equal(listing.len, 2 * sizeof(*all));
    assert_true(all[0].state == TRACKED_PENDING && all[0].at.port == 81);
    assert_true(all[1].state == TRACKED_OPEN && all[1].at.port == 65535 && all[1].n_received == 5);
    buf_fini(&listing);
}

static void tick_for_a_minute(struct rule_loader *loader)
{
    for (int i = 0; i < 3; i++) {
        fake_now_ms += 20000;
        (void)loader_tick(loader);
    }
}

static void a_failure_to_save_the_rules_is_reported_once_and_retried(void **state)
{
    struct virtual_table table = {0};
    struct rule_loader loader = {.table = &table, .path = "state/rules"};
    struct err e;
    install("nft", "while read -r line; do :; done");
    assert_int_equal(loader_start(&loader, &e), 0);
    capture_begin();
    tick_for_a_minute(&loader);
    const char *report = strstr(capture_end(), loader.path);
    assert_non_null(report);
    assert_null(strstr(report + 1, loader.path));

    assert_int_equal(mkdir("state", 0700), 0);
    tick_for_a_minute(&loader);
    assert_int_equal(access(loader.path, F_OK), 0);
    loader_stop(&loader, false);
    virtual_table_fini(&table);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_failure_of_nft_has_its_reason_in_one_line, setup, teardown),
        cmocka_unit_test_setup_teardown(a_listing_has_only_the_valid_pending_and_open_connections, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failure_to_save_the_rules_is_reported_once_and_retried, setup, teardown),
    };
    (void)signals_block();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
