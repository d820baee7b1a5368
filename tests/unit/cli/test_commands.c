/* Runs commands of `rollcall` against a scripted server, for the replies that a real one rarely gives.
 *
 * A test is a transcript of the requests ("> "), the replies ("< ") and the output. A reply is an error ("-CODE text"),
 * "lost" for a broken connection, or JSON in which ' stands for ". */
#include <errno.h>
#include <ifaddrs.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>
#include <jansson.h>

#include "base/array.h"
#include "base/xalloc.h"
#include "cli/cli.h"
#include "client/signals.h"
#include "model/registry/token/token.h"
#include "tests/lib/c/capture.h"
#include "tests/lib/fakes/client_network.h"

static const char *script; /* the rest of the transcript */

/* ── the server ── */

static void encode(json_t *value, struct buf *out)
{
    if (json_is_object(value)) {
        buf_printf(out, "%%%zu\r\n", json_object_size(value));
        for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at)) {
            buf_printf(out, "+%s\r\n", json_object_iter_key(at));
            encode(json_object_iter_value(at), out);
        }
    } else if (json_is_array(value)) {
        buf_printf(out, "*%zu\r\n", json_array_size(value));
        for (size_t i = 0; i < json_array_size(value); i++)
            encode(json_array_get(value, i), out);
    } else if (json_is_string(value)) {
        buf_printf(out, "$%zu\r\n%s\r\n", json_string_length(value), json_string_value(value));
    } else if (json_is_integer(value)) {
        buf_printf(out, ":%lld\r\n", (long long)json_integer_value(value));
    } else {
        buf_puts(out, json_is_true(value) ? "#t\r\n" : "_\r\n");
    }
}

static void put_next_reply(struct buf *out)
{
    while (script[0] != '\0' && strncmp(script, "\n< ", 3) != 0)
        script++;
    if (script[0] == '\0')
        return;
    script += 3;
    size_t len = strcspn(script, "\n");
    char *text = xcheck(strndup(script, len));
    printf("< %s\n", text);
    if (text[0] == '-') {
        buf_printf(out, "%s\r\n", text);
    } else if (strcmp(text, "lost") != 0) {
        for (size_t i = 0; i < len; i++)
            if (text[i] == '\'')
                text[i] = '"';
        json_t *value = json_loads(text, JSON_DECODE_ANY, NULL);
        encode(value, out);
        json_decref(value);
    }
    free(text);
}

static void serve(const struct reply *request, struct buf *out)
{
    putchar('>');
    /* MACHINE and its value depend on the machine that runs the test. */
    for (size_t i = 0; i < request->n && strcmp(request->items[i].text, "MACHINE") != 0; i++)
        printf(" %s", request->items[i].text);
    putchar('\n');
    put_next_reply(out);
}

/* The host has no networks. */
int __wrap_getifaddrs(struct ifaddrs **out);

int __wrap_getifaddrs(struct ifaddrs **out)
{
    *out = NULL;
    return -1;
}

/* ── transcripts ── */

static int setup(void **state)
{
    net_init();
    net.serve = serve;
    net_a->local_address = "127.0.0.1";
    return setenv("ROLLCALL_CONFIG", "/dev/null", 1);
}

static int teardown(void **state)
{
    net_fini();
    return 0;
}

/* Compares the transcript. In the expected one, "..." stands for any text before the rest of its line. */
static void assert_transcript(const char *text, const char *expected)
{
    const char *actual = text;
    const char *rest = expected;
    for (const char *gap = strstr(rest, "..."); gap != NULL; gap = strstr(rest, "...")) {
        if (strncmp(actual, rest, (size_t)(gap - rest)) != 0)
            break;
        actual += gap - rest;
        rest = gap + strlen("...");
        while (actual[0] != '\0' && strncmp(actual, rest, strcspn(rest, "\n") + 1) != 0)
            actual++;
    }
    if (strcmp(actual, rest) != 0)
        fail_msg("expected:\n%.3000s\nactual:\n%.3000s", expected, text);
}

static void expect(const char *command_line, int expected_status, const char *transcript)
{
    char *line = xstrdup(command_line);
    char *argv[48];
    int argc = 0;
    struct cli cli;
    struct args a;
    for (char *word = strtok(line, " "); word != NULL; word = strtok(NULL, " "))
        argv[argc++] = word;
    cli_init(&cli);
    cli.settings.overrides.server = "a";
    cli.command = cli_find_command(argv[0]);
    args_init(&a, argc - 1, argv + 1, cli.command->options);
    script = transcript;
    capture_begin();
    int status = cli.command->run(&cli, &a);
    connections_close(&cli);
    assert_transcript(capture_end(), transcript);
    assert_int_equal(status, expected_status);
    cli_fini(&cli);
    free(line);
}

/* ── usage ── */

static void invalid_command_lines_send_nothing(void **state)
{
    static const char *const rows[][2] = {
        {"alerts web db", "expected a service, or dismiss"},
        {"alerts dismiss", "expected the service whose alerts to dismiss"},
        {"alerts dismiss web a b", "unexpected argument"},
        {"token list --purge", "--purge applies only to revoke"},
        {"drain --self --host a", "--self and --host cannot be combined"},
        {"export --format nftables web", "services, --all, --tag and --min-instances cannot"},
        {"export --format nftables --all", "services, --all, --tag and --min-instances cannot"},
        {"export --format nftables --tag a", "services, --all, --tag and --min-instances cannot"},
        {"export --format nftables --min-instances 1", "services, --all, --tag and --min-instances cannot"},
        {"export --load --format nftables", "--load requires"},
        {"export --load --watch", "--load requires"},
        {"export --load --format nftables --watch -- true", "--load requires"},
        {"export --load --format nftables --watch", "--watch requires --output"},
        {"export --min-instances many", "invalid --min-instances"},
        {"export --format zone --ns a --ns b --ns c --ns d --ns e --ns f --ns g --ns h --ns i --ns j --ns k --ns l "
         "--ns m --ns n --ns o --ns p --ns q",
         "--ns cannot be given more than 16 times"},
    };
    char transcript[128];
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        snprintf(transcript, sizeof(transcript), "rollcall %.*s: %s...\n", (int)strcspn(rows[i][0], " "), rows[i][0],
                 rows[i][1]);
        expect(rows[i][0], CLI_USAGE, transcript);
    }
}

/* ── alerts, deregister, drain and ls ── */

#define DENIED "< -NOPERM denied\nrollcall: ...\n"

static void alerts_are_listed_with_their_notes(void **state)
{
    expect("alerts", CLI_OK, "> ALERTS LIST *\n< []\nno active alerts\n");
    expect("alerts web --json", CLI_OK, "> ALERTS LIST web\n< []\n[]\n");
    expect("alerts", CLI_REFUSED, "> ALERTS LIST *\n" DENIED);
    expect("alerts", CLI_OK,
           "> ALERTS LIST *\n"
           "< [{'severity':'warning','event':'lost','service':'web','id':'a','age_ms':5000,'reason':'why'}]\n"
           "SEVERITY  ALERT  SERVICE  SUBJECT  AGE  NOTE  REASON\n"
           "warning   lost   web      a        5s   -     why\n");
    expect("alerts", CLI_OK,
           "> ALERTS LIST *\n< [{'gone':true,'reason':'x'},{'silenced':true,'reason':'y'}]\n"
           "... gone      x\n... silenced  y\n\ngone: no longer registered; ...\nFor a host, ...\n");
}

static void a_dismissal_fails_if_nothing_matches(void **state)
{
    expect("alerts dismiss web", CLI_OK, "> ALERTS DISMISS web *\n< 1\ndismissed\n");
    expect("alerts dismiss web a --json", CLI_OK, "> ALERTS DISMISS web a\n< 1\n{\"dismissed\":true}\n");
    expect("alerts dismiss web", CLI_REFUSED, "> ALERTS DISMISS web *\n< 0\nrollcall: no matching instance ...\n");
    expect("alerts dismiss web --json", CLI_REFUSED,
           "> ALERTS DISMISS web *\n< 0\n{\"dismissed\":false}\nrollcall: no matching instance ...\n");
    expect("alerts dismiss web", CLI_REFUSED, "> ALERTS DISMISS web *\n" DENIED);
}

static void a_command_that_the_server_lacks_asks_for_an_upgrade(void **state)
{
    expect("hosts", CLI_REFUSED,
           "> HOSTS\n< -BADARG unknown command \"HOSTS\"; did you mean HOST?\n"
           "rollcall: the server is too old to know HOSTS; upgrade the servers first\n");
    expect("hosts", CLI_REFUSED, "> HOSTS\n" DENIED);
}

#define ALREADY_GONE   "> DEREGISTER web a\n< 0\n> FIND a  web\n< []\n> ALERTS DISMISS web a\n"
#define NOT_REGISTERED "instance a of service web was not registered\nrollcall: run `rollcall ls SERVICE` ...\n"

static void deregister_ends_the_alert_of_an_instance_that_is_gone(void **state)
{
    expect("deregister web a", CLI_OK, "> DEREGISTER web a\n< 1\nderegistered\n");
    expect("deregister web a", CLI_OK, ALREADY_GONE "< 1\nthe instance was already gone; its alert has ended\n");
    expect("deregister web a", CLI_OK, ALREADY_GONE "< 0\n" NOT_REGISTERED);
    expect("deregister web a", CLI_OK, ALREADY_GONE "< -ERR unknown command\n" NOT_REGISTERED);
    expect("deregister web a", CLI_OK, ALREADY_GONE "< lost\n" NOT_REGISTERED);
    expect("deregister web a --json", CLI_OK, ALREADY_GONE "< 0\n{\"removed\":false}\n");
    expect("deregister web *", CLI_OK, "> DEREGISTER web *\n< 0\ninstance * ...\nrollcall: run ...\n");
}

static void a_host_drains_itself_by_the_address_of_its_connection(void **state)
{
    expect("drain --self --reason boot", CLI_OK,
           "> HOST @127.0.0.1 DRAIN boot\n< 5\n> HOST @127.0.0.1\n" DENIED "draining, cached responses expire in 5s\n");
    expect("drain --self --json", CLI_OK,
           "> HOST @127.0.0.1 DRAIN\n< 0\nrollcall: warning: this host has no instances with this token\n"
           "> HOST @127.0.0.1\n" DENIED "{...\n");
    expect("drain --self --off --json", CLI_OK,
           "> HOST @127.0.0.1 SERVICES FORGET\n< []\n> HOST @127.0.0.1 OFF\n< 1\n> HOST @127.0.0.1\n< []\n{...\n");
    expect("drain --self", CLI_REFUSED, "> HOST @127.0.0.1 DRAIN\n" DENIED);
    net_a->socket_error = ECONNREFUSED;
    expect("drain --self", CLI_UNREACHABLE, "rollcall: ...\n");
}

static void ls_counts_the_issues_of_a_service(void **state)
{
    expect("ls", CLI_OK,
           "> LIST...\n< [{'name':'web','registered':3,'passing':3,'unresolved':1,'silent':2}]\n"
           "> EXPLAIN\n< []\n...  1 unresolved, 2 silent\n");
}

/* ── token ── */

#define LISTED  "> TOKEN LIST\n< [{'name':'ci','source':'store','rights':'read=*'}]\n"
#define REVOKE  LISTED "> TOKEN LEASES ci\n< []\n> TOKEN REVOKE ci\n< 'OK'\n"
#define REMAINS "> TOKEN LIST\n< []\n> SHARED\n< {}\n> TOKEN REMAINS ci\n"
#define REVOKED REVOKE "revoked ci\n" REMAINS
#define ADVICE  "rollcall: if it was stolen, remove these with `rollcall token revoke ci --purge`\n"
#define CANNOT  "rollcall: cannot list what the token has left behind: "
#define REMOVES "rollcall: removing what token \"ci\" has left behind:\n"
#define HOLD    "{'kind':'hold','service':'web','id':'a'}"

static void tokens_are_listed_with_their_latest_use(void **state)
{
    expect("token list", CLI_OK,
           "> TOKEN LIST USAGE\n"
           "< [{'name':'a','source':'file','rights':'read=*','clients':[{'idle_ms':9000},{'idle_ms':999}]},"
           "{'name':'b','source':'file','rights':'read=*','clients':[{'idle_ms':1000}]},"
           "{'name':'c','source':'file','rights':'read=*'}]\n"
           "NAME  SOURCE  CHANGED  AUTHOR  LAST USED  RIGHTS\n"
           "a     file    -        -       now        read=*\n"
           "b     file    -        -       1s         read=*\n"
           "c     file    -        -       -          read=*\n");
    expect("token list", CLI_OK, "> TOKEN LIST USAGE\n< []\nno tokens\n");
    expect("token list", CLI_UNREACHABLE, "> TOKEN LIST USAGE\n< lost\nrollcall: ...\n");
}

static void a_revocation_lists_what_the_token_has_left_behind(void **state)
{
    expect("token revoke ci", CLI_OK, REVOKED "< []\n");
    expect("token revoke ci", CLI_OK,
           REVOKED "< [{'kind':'instance','service':'web','id':'a','address':'10.0.0.5','port':80}]\n"
                   "rollcall: the token \"ci\" has left behind:\n"
                   "  instance web a address=10.0.0.5 port=80\n" ADVICE);
    expect("token revoke ci --json", CLI_OK,
           REVOKE REMAINS
           "< [{'kind':'hold'}]\n..."
           "{\"event\":\"token_revoked\",\"name\":\"ci\",\"grants\":[],\"remains\":[{\"kind\":\"hold\"}],"
           "\"purged\":false}\n");
}

static void a_failure_to_list_is_an_error_only_with_purge(void **state)
{
    expect("token revoke ci", CLI_OK, REVOKED "< -BADARG what\n" CANNOT "BADARG what\n");
    expect("token revoke ci --purge", CLI_REFUSED, REVOKED "< -NOPERM denied\n" CANNOT "NOPERM denied\n");
    expect("token revoke ci --purge", CLI_REFUSED, REVOKED "< 'OK'\n" CANNOT "unexpected reply\n");
    expect("token revoke ci --purge", CLI_REFUSED,
           REVOKED "< lost\n..." CANNOT "repeat the command with a valid admin token\n");
}

static void a_purge_stops_at_the_first_failure(void **state)
{
    expect("token revoke ci --purge", CLI_REFUSED,
           REVOKED "< [" HOLD "," HOLD "]\n" REMOVES "  hold web a\n  hold web a\n> DEREGISTER web a RELEASE\n" DENIED);
    expect("token revoke ci --purge --json", CLI_REFUSED,
           REVOKE REMAINS "< [{'kind':'host_drain','host':'h'},{'kind':'new'}]\n" REMOVES
                          "  host_drain h\n  new\n> HOST h OFF\n< 1\n"
                          "rollcall: this client is too old to remove all items\n...\"purged\":false}\n");
    expect("token revoke ci --purge --json", CLI_OK, REVOKE REMAINS "< []\n...\"purged\":true}\n");
}

/* Another node may accept the token for a second, and register more with it. */
static void a_purge_waits_for_the_other_nodes(void **state)
{
    expect("token revoke ci --purge", CLI_OK, REVOKED "< []\n");
    assert_true(fake_now_ms >= NET_START_MS + 1000);
}

static void a_full_list_may_be_incomplete(void **state)
{
    struct buf transcript = {0};
    buf_puts(&transcript, REVOKED "< [0");
    for (int i = 1; i < TOKEN_REMAINS_MAX; i++)
        buf_puts(&transcript, ",0");
    buf_puts(&transcript, "]\n...  and possibly more\n" ADVICE);
    expect("token revoke ci", CLI_OK, buf_cstr(&transcript));
    buf_fini(&transcript);
}

static void a_purge_continues_after_a_full_list(void **state)
{
    struct buf transcript = {0};
    buf_puts(&transcript, REVOKED "< [" HOLD);
    for (int i = 1; i < TOKEN_REMAINS_MAX; i++)
        buf_puts(&transcript, "," HOLD);
    buf_puts(&transcript, "]\n...");
    for (int i = 0; i < TOKEN_REMAINS_MAX; i++)
        buf_puts(&transcript, "> DEREGISTER web a RELEASE\n< 1\n");
    buf_puts(&transcript, "> TOKEN REMAINS ci\n< []\n");
    expect("token revoke ci --purge", CLI_OK, buf_cstr(&transcript));
    buf_fini(&transcript);
}

/* ── export ── */

#define ZONE        "export --format zone --domain d"
#define TXT_META    "> INFO dns\n< 'txt_meta:'\n"
#define NO_SERVICES "> LIST\n< []\n"
#define RECORDS     "'records':{'':['A','SRV'],'t':['A','SRV']}"
#define INSTANCE    "{'id':'a','address':'10.0.0.5','port':80,'served':true,'tags':['t']," RECORDS "}"
#define TARGET      "{'address':'10.1.0.1:81','weight':1}"
#define SOA_END     "...\t60 10 86400 5 )\n"

static void static_records_are_read_page_by_page(void **state)
{
    expect(ZONE, CLI_OK,
           TXT_META "> ZONE d 0\n< {'records':'d.\\t5\\tIN\\tTXT\\tx\\nd.\\t5\\tIN\\tNS\\tns.\\n','cursor':7}\n"
                    "> ZONE d 7\n< {'records':'x.d.\\t5\\tIN\\tNS\\tother.\\n','cursor':0}\n" NO_SERVICES SOA_END
                    "d.\t5\tIN\tNS\tns.\nd.\t5\tIN\tTXT\tx\nx.d.\t5\tIN\tNS\tother.\n");
    expect(ZONE " --ns one --ns two", CLI_OK,
           TXT_META "> ZONE d 0\n< {'records':'d.\\t5\\tIN\\tNS\\tns.\\n'}\n" NO_SERVICES
                    "...@\tIN\tSOA\tone. hostmaster (\n" SOA_END "@\tIN\tNS\tone.\n@\tIN\tNS\ttwo.\n");
}

static void only_a_lasting_refusal_gives_a_zone_without_static_records(void **state)
{
    expect(ZONE, CLI_OK,
           TXT_META "> ZONE d 0\n< -ERR unknown command\n" NO_SERVICES
                    "...the zone lacks the server's static records: ERR unknown "
                    "command\n...@\tIN\tNS\tlocalhost.\n");
    expect(ZONE, CLI_REFUSED,
           TXT_META "> ZONE d 0\n< {'cursor':7}\n> ZONE d 7\n< -UNAVAILABLE changed\nrollcall: ...\n");
    expect(ZONE, CLI_REFUSED, TXT_META "> ZONE d 0\n< -NOAUTH send a token\nrollcall: ...\n");
    expect(ZONE, CLI_UNREACHABLE, TXT_META "> ZONE d 0\n< {'cursor':7}\n> ZONE d 7\n< lost\nrollcall: ...\n");
    expect(ZONE " web", CLI_OK, TXT_META "> LIST web...\n< []\n...@\tIN\tNS\tlocalhost.\n");
}

static void static_names_and_delegations_hide_registered_names(void **state)
{
    expect(ZONE, CLI_OK,
           TXT_META
           "> ZONE d 0\n< {'records':'w.d.\\t5\\tIN\\tCNAME\\tx.\\nt.w.d.\\t5\\tIN\\tNS\\tns.\\n"
           "peers.w.d.\\t5\\tIN\\tDNAME\\tx.\\n-w.-t.d.\\t5\\tIN\\tCNAME\\tx.\\n_udp.d.\\t5\\tIN\\tDNAME\\tx.\\n'}\n"
           "> LIST\n< [{'name':'w'}]\n> LIST w...\n< [" INSTANCE "]\n..._udp.d.\t5\tIN\tDNAME\tx.\n"
           "all.w\tIN\tA\t10.0.0.5\nall.w\tIN\tSRV\t0 1 80 a.w\n_w._tcp\tIN\tSRV\t0 1 80 a.w\n"
           "a.w\tIN\tA\t10.0.0.5\na.w\tIN\tSRV\t0 1 80 a.w\na.w\tIN\tTXT\t\"\"\n");
}

static void omissions_are_reported_for_each_service(void **state)
{
    expect("export --format haproxy a b", CLI_OK,
           "> LIST a...\n< [{'id':'a','address':'10.0.0.5','served':true," RECORDS "}]\n> LIST b...\n< [" INSTANCE "]\n"
           "...a: omitted 1 instance without a port\n# Generated ...    server a 10.0.0.5:80 weight 1 check\n");
    expect("export --format hosts", CLI_OK,
           "> LIST\n< [{'name':'a'},{'name':'b.c'}]\n"
           "> LIST a...\n< [{'id':'a','address':'10.0.0.5','served':true,'records':{}}]\n> LIST b.c...\n< []\n"
           "...a: the service is omitted because the server's zone file defines its name\n"
           "...b.c: the service is omitted because a name with a dot is not served in DNS\n# Generated ...\n");
}

static void a_tag_stands_in_for_the_service(void **state)
{
    expect("export --format hosts --domain d --tag T w", CLI_OK,
           "> LIST w...\n"
           "< [{'id':'a','address':'10.0.0.1','tags':['x','t'],'records':{'':[],'x':[],'t':['A','SRV']}},"
           "{'id':'b','address':'10.0.0.2','tags':['t'],'records':{'':['A','SRV'],'t':[]}},"
           "{'id':'c','address':'10.0.0.3','tags':['x'],'served':true}]\n"
           "# Generated ...\n10.0.0.1\ta.w.d w.d\n");
}

static void too_few_instances_are_reported(void **state)
{
    expect("export --min-instances w=2 w", CLI_TOO_FEW,
           "> LIST w...\n< [" INSTANCE "]\n"
           "rollcall: nothing was written: 1 served instance of w, but --min-instances requires 2\n");
}

static void rules_are_counted_and_the_command_decides_the_status(void **state)
{
    char directory[] = "/tmp/rollcall-commands-XXXXXX";
    char path[64], line[128];
    assert_non_null(mkdtemp(directory));
    snprintf(path, sizeof(path), "%s/rules", directory);
    snprintf(line, sizeof(line), "export --format nftables -o %s -- false", path);
    expect(line, 1,
           "> VIRTUAL\n< [{'name':'virtual.a','address':'198.18.0.1:80','targets':[" TARGET "]},"
           "{'name':'virtual.b','address':'198.18.0.2:80','targets':[" TARGET "]}]\n"
           "wrote .../rules: 2 instances of 2 services\nrollcall: command false exited with status 1\n");
    sigprocmask(SIG_SETMASK, signals_saved_mask(), NULL);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(directory), 0);
    expect("export --format nftables", CLI_UNREACHABLE, "> VIRTUAL\n< lost\nrollcall: ...\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(invalid_command_lines_send_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(alerts_are_listed_with_their_notes, setup, teardown),
        cmocka_unit_test_setup_teardown(a_dismissal_fails_if_nothing_matches, setup, teardown),
        cmocka_unit_test_setup_teardown(a_command_that_the_server_lacks_asks_for_an_upgrade, setup, teardown),
        cmocka_unit_test_setup_teardown(deregister_ends_the_alert_of_an_instance_that_is_gone, setup, teardown),
        cmocka_unit_test_setup_teardown(a_host_drains_itself_by_the_address_of_its_connection, setup, teardown),
        cmocka_unit_test_setup_teardown(ls_counts_the_issues_of_a_service, setup, teardown),
        cmocka_unit_test_setup_teardown(tokens_are_listed_with_their_latest_use, setup, teardown),
        cmocka_unit_test_setup_teardown(a_revocation_lists_what_the_token_has_left_behind, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failure_to_list_is_an_error_only_with_purge, setup, teardown),
        cmocka_unit_test_setup_teardown(a_purge_stops_at_the_first_failure, setup, teardown),
        cmocka_unit_test_setup_teardown(a_purge_waits_for_the_other_nodes, setup, teardown),
        cmocka_unit_test_setup_teardown(a_full_list_may_be_incomplete, setup, teardown),
        cmocka_unit_test_setup_teardown(static_records_are_read_page_by_page, setup, teardown),
        cmocka_unit_test_setup_teardown(only_a_lasting_refusal_gives_a_zone_without_static_records, setup, teardown),
        cmocka_unit_test_setup_teardown(static_names_and_delegations_hide_registered_names, setup, teardown),
        cmocka_unit_test_setup_teardown(omissions_are_reported_for_each_service, setup, teardown),
        cmocka_unit_test_setup_teardown(a_tag_stands_in_for_the_service, setup, teardown),
        cmocka_unit_test_setup_teardown(a_purge_continues_after_a_full_list, setup, teardown),
        cmocka_unit_test_setup_teardown(too_few_instances_are_reported, setup, teardown),
        cmocka_unit_test_setup_teardown(rules_are_counted_and_the_command_decides_the_status, setup, teardown),
    };
    setvbuf(stdout, NULL, _IOLBF, 0); /* keeps the order of stdout and stderr */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
