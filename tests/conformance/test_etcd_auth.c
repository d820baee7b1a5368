/* Tests authentication between the client and etcd: certificates, server names, passwords and token expiry. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/io/clock.h"
#include "tests/conformance/certificates.h"
#include "tests/conformance/etcd_admin.h"
#include "tests/conformance/etcd_fixture.h"

static struct certificates *certs;

/* ── TLS ── */

static struct etcd_fixture *open_tls(const struct tls_files *files, const char *server_name)
{
    const char *const arguments[] = {"--cert-file",        certificates_file(certs, "server.pem"),
                                     "--key-file",         certificates_file(certs, "server.key"),
                                     "--trusted-ca-file",  certificates_file(certs, "ca.pem"),
                                     "--client-cert-auth", NULL};
    return fixture_open(
        &(struct etcd_fixture_options){.n = 1, .arguments = arguments, .tls = files, .server_name = server_name});
}

static struct tls_files files_of(const char *name)
{
    char cert[32], key[32];
    snprintf(cert, sizeof(cert), "%s.pem", name);
    snprintf(key, sizeof(key), "%s.key", name);
    return (struct tls_files){.ca = certificates_file(certs, "ca.pem"),
                              .cert = certificates_file(certs, cert),
                              .key = certificates_file(certs, key)};
}

static void mutual_tls_succeeds(void **state)
{
    struct tls_files files = files_of("rollcall");
    struct etcd_fixture *b = open_tls(&files, NULL);
    struct fixture_watch *w = fixture_watch(b, "", 0);
    const struct fixture_result *a = fixture_write(b, "a", "1");
    assert_int_equal(a->code, 0);
    fixture_await_revision(w, a->revision);
    fixture_unwatch(b, w);
    fixture_close(b);
}

static void expect_tls_error(const struct tls_files *files, const char *server_name, const char *reason)
{
    struct etcd_fixture *b = open_tls(files, server_name);
    const struct fixture_result *a;
    uint64_t end_ms = clock_mono_ms() + FIXTURE_WAIT_MS;
    do /* Retry until etcd is listening and the handshake fails with the expected error. */
        a = fixture_put(b, "a", "1", 1500);
    while (a->code == ERR_UNAVAILABLE && strstr(a->reason, reason) == NULL && clock_mono_ms() < end_ms);
    assert_int_equal(a->code, ERR_UNAVAILABLE);
    if (strstr(a->reason, reason) == NULL)
        fail_msg("%s", a->reason);
    fixture_close(b);
}

static void certificate_errors_are_reported(void **state)
{
    struct tls_files files = files_of("rollcall");
    expect_tls_error(&files, "etcd.example.org", "hostname mismatch");
    files.ca = certificates_file(certs, "other.pem");
    expect_tls_error(&files, NULL, "invalid peer certificate: ");
    files.ca = certificates_file(certs, "ca.pem");
    files.cert = files.key = NULL;
    /* etcd 3.4 reports "bad certificate", and 3.5 reports "certificate required". */
    expect_tls_error(&files, NULL, "certificate");
}

static void error_names_the_invalid_tls_file(void **state)
{
    const char *endpoint = "127.0.0.1:1";
    struct tls_files files = files_of("rollcall");
    struct etcd_client_options o = {.loop = ev_loop_new(0), .endpoints = &endpoint, .n_endpoints = 1, .tls = &files};
    struct etcd *client;
    struct err e;
    files.ca = "/no/such/file";
    assert_int_equal(etcd_client_new(&o, &client, &e), ERR_BADARG);
    assert_string_equal(e.text, "/no/such/file: No such file or directory");
    files = files_of("rollcall");
    files.key = certificates_file(certs, "server.key");
    assert_int_equal(etcd_client_new(&o, &client, &e), ERR_BADARG);
    assert_non_null(strstr(e.text, "server.key: "));
    ev_loop_destroy(o.loop);
}

/* ── users ── */

static void common_name_selects_the_user(void **state)
{
    struct tls_files files = files_of("rollcall");
    struct etcd_fixture *b = open_tls(&files, NULL);
    assert_int_equal(fixture_write(b, "rollcall/a", "1")->code, 0);
    etcd_admin_enable(b, &files);
    assert_int_equal(fixture_write(b, "rollcall/a", "2")->code, 0);
    assert_int_equal(fixture_write(b, "other/a", "2")->code, ERR_NOAUTH);
    fixture_close(b);
}

/* Tokens expire after 1 s. The bcrypt cost is lowered because, at the default cost, a busy host takes longer than that
 * to issue one. */
static const char *const short_tokens[] = {"--auth-token-ttl", "1", "--bcrypt-cost", "4", NULL};

static void password_login_renews_expired_tokens(void **state)
{
    struct etcd_fixture_options o = {.n = 1, .arguments = short_tokens, .user = "rollcall", .password = "sesame"};
    struct etcd_fixture *b = fixture_open(&o);
    /* Authentication is still disabled, so no token is needed. */
    assert_int_equal(fixture_write(b, "rollcall/a", "1")->code, 0);
    etcd_admin_enable(b, NULL);
    assert_int_equal(fixture_write(b, "rollcall/a", "2")->code, 0);
    struct fixture_watch *w = fixture_watch(b, "rollcall/", 0);
    fixture_run_for(b, 2500); /* Let the token expire. */
    const struct fixture_result *a = fixture_write(b, "rollcall/a", "3");
    assert_int_equal(a->code, 0);
    fixture_await_revision(w, a->revision); /* An established watch survives the expiry of its token. */
    fixture_unwatch(b, w);
    fixture_run_for(b, 2500);
    w = fixture_watch(b, "rollcall/", 0); /* A new watch obtains a new token. */
    fixture_unwatch(b, w);
    etcd_members_terminate(b->members, 0, SIGKILL); /* Restarting etcd invalidates its tokens. */
    etcd_members_start(b->members, 0);
    assert_int_equal(fixture_read(b, "rollcall/a", FIXTURE_WAIT_MS)->code, 0);
    assert_int_equal(fixture_write(b, "other/a", "2")->code, ERR_NOAUTH);
    int code;
    do
        code = fixture_await_end(fixture_watch(b, "other/", 1));
    while (code == ERR_UNAVAILABLE);
    assert_int_equal(code, ERR_NOAUTH);
    o.password = "guess";
    fixture_reopen(b, &o);
    a = fixture_write(b, "rollcall/a", "4");
    assert_int_equal(a->code, ERR_NOAUTH);
    assert_non_null(strstr(a->reason, "invalid user ID or password"));
    fixture_close(b);
}

static int make_certificates(void **state)
{
    certs = certificates_new();
    return certs != NULL ? 0 : -1;
}

static int drop_certificates(void **state)
{
    certificates_free(certs);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(mutual_tls_succeeds),
        cmocka_unit_test(certificate_errors_are_reported),
        cmocka_unit_test(error_names_the_invalid_tls_file),
        cmocka_unit_test(common_name_selects_the_user),
        cmocka_unit_test(password_login_renews_expired_tokens),
    };
    return fixture_can_run() ? cmocka_run_group_tests(tests, make_certificates, drop_certificates) : FIXTURE_SKIPPED;
}
