/* Tests the protocol commands without a socket, comparing their exact replies and errors. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "tests/lib/c/protocol_fixture.h"

static struct protocol_fixture f;

static int setup(void **state)
{
    protocol_fixture_init(&f, NULL);
    return 0;
}

static int setup_password(void **state)
{
    protocol_fixture_init(&f, "sesame");
    return 0;
}

static int teardown(void **state)
{
    protocol_fixture_fini(&f);
    return 0;
}

#define expect(text, reply) assert_string_equal(protocol_exchange(&f, text), reply)

static void expect_start(const char *text, const char *start)
{
    const char *reply = protocol_exchange(&f, text);

    if (strncmp(reply, start, strlen(start)) != 0)
        fail_msg("%s replied %s, which should begin with %s", text, reply, start);
}

static void expect_has(const char *text, const char *part)
{
    const char *reply = protocol_exchange(&f, text);

    if (strstr(reply, part) == NULL)
        fail_msg("%s replied %s, which should contain %s", text, reply, part);
}

static void register_renew_expire_and_deregister(void **state)
{
    expect("REGISTER web 10.0.0.5 8080 ID a TTL 10s\n", "*3\r\n$1\r\na\r\n:10\r\n:1001\r\n");
    expect("renew web a\n", ":10\r\n");
    expect("RENEW WEB A\n", ":10\r\n");
    protocol_advance(&f, 9900);
    expect("RENEW web a\n", ":10\r\n");
    protocol_advance(&f, 10100);
    expect_start("RENEW web a\n", "-NOLEASE ");
    expect("REGISTER web 10.0.0.5 8080\n", "*3\r\n$13\r\n10-0-0-5-8080\r\n:30\r\n:1003\r\n");
    expect("DEREGISTER web 10-0-0-5-8080\n", ":1\r\n");
    expect("DEREGISTER web 10-0-0-5-8080\n", ":0\r\n");
}

#define FIELD(name, value) name "\r\n" value "\r\n"

static void events_lists_failures(void **state)
{
    protocol_exchange(&f,
                      "HELLO 3\nREGISTER web 10.0.0.5 80 ID a CHECK \"ttl 15s\"\nREGISTER db 10.0.0.6 80 ID b TTL 1s\n"
                      "REPORT web a PASSING\n");
    expect("EVENTS\n", "*0\r\n");
    protocol_exchange(&f, "REPORT web a CRITICAL disk\n");
    protocol_advance(&f, 2000);
    expect_start("EVENTS\n", "*4\r\n");
    expect_start("EVENTS Db\n", "*2\r\n");
    expect_has("EVENTS web\n", "ttl 15s: disk\r\n");
    f.time.wall_us += 90000000;
    protocol_exchange(&f, "REPORT web a PASSING\n");
    expect("EVENTS WEB COUNT 1\n",
           "*1\r\n%11\r\n" FIELD("$8\r\nseverity", "$4\r\ninfo") FIELD("$5\r\nevent", "$10\r\nservice_up")
               FIELD("$7\r\nservice", "$3\r\nweb") FIELD("$2\r\nid", "_") FIELD("$6\r\nreason", "$0\r\n")
                   FIELD("$6\r\nnumber", ":2015") FIELD("$7\r\ntime_us", ":1700000092000000")
                       FIELD("$8\r\nsince_us", ":1700000000000000") FIELD("$6\r\nserved", ":1")
                           FIELD("$10\r\nregistered", ":1") FIELD("$11\r\nduration_ms", ":92000"));
    expect("EVENTS COUNT 0\n", "*0\r\n");
    expect_start("EVENTS web FOR 1\n", "-BADARG argument 2 ");
    expect_start("EVENTS COUNT all\n", "-BADARG argument 2 ");
}

static void silences_are_listed(void **state)
{
    protocol_exchange(&f, "HELLO 3\n");
    expect("SILENCE\n", "*0\r\n");
    expect("SILENCE Db-* 2h \"a move\"\n", "+OK\r\n");
    expect("SILENCE web 30\n", "+OK\r\n");
    f.time.wall_us += 9000000;
    expect(
        "SILENCE\n",
        "*2\r\n%6\r\n$7\r\nservice\r\n$4\r\ndb-*\r\n$8\r\nuntil_us\r\n:1700007200000000\r\n$12\r\n"
        "remaining_ms\r\n:7191000\r\n$4\r\nnote\r\n$6\r\na "
        "move\r\n$6\r\nauthor\r\n$9\r\nanonymous\r\n$5\r\nsaved\r\n#t\r\n"
        "%6\r\n$7\r\nservice\r\n$3\r\nweb\r\n$8\r\nuntil_us\r\n:1700000030000000\r\n$12\r\nremaining_ms\r\n:21000\r\n"
        "$4\r\nnote\r\n$0\r\n\r\n$6\r\nauthor\r\n$9\r\nanonymous\r\n$5\r\nsaved\r\n#t\r\n");
    expect("SILENCE db-* 0\n", "+OK\r\n");
    expect_start("SILENCE\n", "*1\r\n");
    expect_start("SILENCE web\n", "-BADARG missing duration; example:");
    expect_start("SILENCE web soon\n", "-BADARG invalid duration \"soon\"");
    expect_start("SILENCE web 367d\n", "-BADARG invalid duration \"367d\"");
    expect_start("SILENCE web/a 1h\n", "-BADARG ");
}

static void repeating_a_registration_renews_it(void **state)
{
    expect("REGISTER web 10.0.0.5 80 ID a\n", "*3\r\n$1\r\na\r\n:30\r\n:1001\r\n");
    expect("REGISTER web 10.0.0.5 80 ID a\n", "*3\r\n$1\r\na\r\n:30\r\n:1001\r\n");
    expect("REGISTER web 10.0.0.5 80 ID a WEIGHT 3\n", "*3\r\n$1\r\na\r\n:30\r\n:1002\r\n");
}

static void register_accepts_every_option(void **state)
{
    expect_start("REGISTER web 10.0.0.5,2001:db8::1 8080 id a ttl 5m WEIGHT 3 PRIORITY 2 TAG v1 TAG blue META k v META "
                 "k2 \"v 2\" "
                 "PORT http 80 PORT stats 9/udp CHECK \"ttl 15s\"\n",
                 "*3\r\n$1\r\na\r\n:300\r\n");
    expect("LIST web\n",
           "*1\r\n*80\r\n$2\r\nid\r\n$1\r\na\r\n$7\r\naddress\r\n$20\r\n10.0.0.5,2001:db8::1\r\n$4\r\nport\r\n"
           ":8080\r\n$5\r\nstate\r\n$8\r\nstarting\r\n$6\r\nserved\r\n:0\r\n$6\r\nreason\r\n$8\r\nstarting\r\n"
           "$11\r\nreason_text\r\n$30\r\nits checks have not passed yet\r\n$5\r\ngrade\r\n$4\r\ndown\r\n"
           "$10\r\nsrv_weight\r\n:3\r\n"
           "$7\r\nrecords\r\n*10\r\n$0\r\n\r\n*0\r\n$2\r\nv1\r\n*0\r\n$4\r\nblue\r\n*0\r\n"
           "$10\r\n_http._tcp\r\n*0\r\n$11\r\n_stats._udp\r\n*0\r\n$8\r\ndraining\r\n:0\r\n$18\r\n"
           "state_remaining_ms\r\n:0\r\n$8\r\nlease_ms\r\n:300000\r\n$5\r\nowner\r\n$-1\r\n$12\r\n"
           "remaining_ms\r\n:300000\r\n$13\r\nregistered_ms\r\n:0\r\n$8\r\nrevision\r\n:1001\r\n$4\r\nfile\r\n"
           "$-1\r\n$9\r\nin_region\r\n$-1\r\n$6\r\nweight\r\n:3\r\n$8\r\npriority\r\n:2\r\n$4\r\ntags\r\n*2\r\n"
           "$2\r\nv1\r\n$4\r\nblue\r\n$4\r\nmeta\r\n*4\r\n$1\r\nk\r\n$1\r\nv\r\n$2\r\nk2\r\n$3\r\nv 2\r\n$5\r\n"
           "ports\r\n*2\r\n*6\r\n$4\r\nname\r\n$4\r\nhttp\r\n$6\r\nnumber\r\n:80\r\n$8\r\nprotocol\r\n$3\r\n"
           "tcp\r\n*6\r\n$4\r\nname\r\n$5\r\nstats\r\n$6\r\nnumber\r\n:9\r\n$8\r\nprotocol\r\n$3\r\nudp\r\n"
           "$6\r\nauthor\r\n$-1\r\n$6\r\nregion\r\n$-1\r\n$16\r\nregion_addresses\r\n*0\r\n$4\r\nnode\r\n$-1\r\n"
           "$5\r\nbound\r\n:0\r\n$6\r\nclient\r\n$-1\r\n$13\r\nrenew_timeout\r\n$-1\r\n"
           "$11\r\nown_address\r\n:0\r\n$6\r\nsource\r\n$-1\r\n$6\r\nholder\r\n$-1\r\n"
           "$9\r\nhost_name\r\n$-1\r\n$12\r\nhost_address\r\n$-1\r\n$9\r\nstated_id\r\n$-1\r\n"
           "$6\r\nkeeper\r\n$-1\r\n$6\r\nsilent\r\n$-1\r\n$6\r\nchecks\r\n*1\r\n"
           "*10\r\n$5\r\ncheck\r\n$7\r\nttl 15s\r\n$4\r\nfrom\r\n$8\r\ninstance\r\n$6\r\nstatus\r\n$4\r\n"
           "none\r\n$8\r\nsince_ms\r\n:0\r\n$6\r\noutput\r\n$0\r\n\r\n");
    expect("REPORT web a PASSING \"all is well\"\n", "+OK\r\n");
    expect_has("LIST web\n", "$5\r\nstate\r\n$7\r\npassing\r\n");
    expect_has("LIST web\n", "$11\r\nall is well\r\n");
}

static void regions_are_validated_and_listed(void **state)
{
    expect_start(
        "REGISTER web 10.0.0.5 80 ID a REGION EU_west-1a ADDR office 203.0.113.7 ADDR us 203.0.113.8,2001:db8::8\n",
        "*3\r\n");
    expect_has("LIST web\n", "*1\r\n*78\r\n");
    expect_has("LIST web\n", "$6\r\nregion\r\n$10\r\neu-west-1a\r\n"
                             "$16\r\nregion_addresses\r\n*4\r\n$6\r\noffice\r\n$11\r\n203.0.113.7\r\n"
                             "$2\r\nus\r\n$23\r\n203.0.113.8,2001:db8::8\r\n$4\r\nnode\r\n");
    expect_start("REGISTER web 10.0.0.5 80 ID a REGION a/b\n", "-BADARG invalid region \"a/b\": expected 1 to 63 ");
    expect_start("REGISTER web 10.0.0.5 80 ID a ADDR office\n",
                 "-BADARG argument 6: ADDR requires a value: ADDR region address");
    expect_start("REGISTER web 10.0.0.5 80 ID a REGION b REGION c\n", "-BADARG argument 8: REGION is given twice");
}

static void lease_is_reported_in_whole_seconds(void **state)
{
    expect("REGISTER web 10.0.0.5 80 ID a TTL 1500ms\n", "*3\r\n$1\r\na\r\n:2\r\n:1001\r\n");
    protocol_advance(&f, 1000);
    expect_has("LIST web\n", "$12\r\nremaining_ms\r\n:500\r\n");
    expect("RENEW web a\n", ":2\r\n");
}

static void permanent_instances_have_no_expiry(void **state)
{
    expect("REGISTER web 10.0.0.5 80 ID a TTL 0\n", "*3\r\n$1\r\na\r\n:0\r\n:1001\r\n");
    expect_has("LIST web\n", "$8\r\nlease_ms\r\n:0\r\n$5\r\nowner\r\n$-1\r\n$12\r\nremaining_ms\r\n$-1\r\n");
    f.options.allow_permanent = false;
    expect_start("REGISTER web 10.0.0.6 80 TTL 0\n", "-BADARG TTL 0 (permanent) needs allow_permanent");
}

static void services_are_listed_with_their_states(void **state)
{
    expect("LIST\n", "*0\r\n");
    expect_start("REGISTER User_Service 10.0.0.5 80 ID a\nREGISTER user-service 10.0.0.6 80 CHECK \"ttl 5s\"\n",
                 "*3\r\n");
    expect("LIST\n",
           "*1\r\n*12\r\n$4\r\nname\r\n$12\r\nUser_Service\r\n$10\r\nregistered\r\n:2\r\n$6\r\nserved\r\n:1\r\n"
           "$6\r\nstates\r\n*4\r\n$8\r\nstarting\r\n:1\r\n$7\r\npassing\r\n:1\r\n$8\r\nrevision\r\n:1002\r\n"
           "$9\r\nspillover\r\n*0\r\n");
    expect("LIST nobody\n", "*0\r\n");
    expect_start("LIST user_service CONSISTENT\n", "*2\r\n");
    expect_start("LIST CONSISTENT\n", "*1\r\n*12\r\n");
}

static void drain_and_report_change_state(void **state)
{
    expect_start("REGISTER web 10.0.0.5 80 ID a CHECK \"ttl 15s\"\n", "*3");
    expect("REPORT web a warning\n", "+OK\r\n");
    expect_has("LIST web\n", "$7\r\nwarning\r\n");
    expect("DRAIN web a\n", ":7\r\n");
    expect_has("LIST web\n", "$5\r\nstate\r\n$8\r\ndraining\r\n");
    expect_start("DRAIN web a OFF\n", ":");
    expect_has("LIST web\n", "$7\r\nwarning\r\n");
    expect_start("DRAIN web b\n", "-NOLEASE ");
}

static void hold_blocks_reregistration(void **state)
{
    expect_start("REGISTER web 10.0.0.5 80 ID a\n", "*3");
    expect("DEREGISTER web a HOLD 10s\n", ":1\r\n");
    expect_start("REGISTER web 10.0.0.5 80 ID a\n", "-BLOCKED ");
    protocol_advance(&f, 10100);
    expect_start("REGISTER web 10.0.0.5 80 ID a\n", "*3");
}

static void pick_returns_a_served_instance(void **state)
{
    expect("PICK web\n", "-UNAVAILABLE unknown service \"web\"\r\n");
    expect_start("REGISTER web 10.0.0.5,2001:db8::1 80 ID a TAG v1 PORT m 9\n", "*3");
    expect("PICK web\n", "*3\r\n$8\r\n10.0.0.5\r\n:80\r\n$1\r\na\r\n");
    expect("PICK web TAG v1 PORT m\n", "*3\r\n$8\r\n10.0.0.5\r\n:9\r\n$1\r\na\r\n");
    expect_start("DRAIN web a\nPICK web\n", ":7\r\n-UNAVAILABLE ");
}

static void replies_keep_the_order_of_requests(void **state)
{
    expect("REGISTER web 10.0.0.5 80 ID a\nPING\nRENEW web a\nRENEW web b\nNOSUCH\nPING x\nPICK web\nDEREGISTER web "
           "a\nPICK web\n",
           "*3\r\n$1\r\na\r\n:30\r\n:1001\r\n+PONG\r\n:30\r\n-NOLEASE no instance \"b\" of service \"web\"; register "
           "again\r\n-BADARG unknown command \"NOSUCH\"; HELP lists the "
           "commands\r\n$1\r\nx\r\n*3\r\n$8\r\n10.0.0.5\r\n:80\r\n$1\r\na\r\n:1\r\n-UNAVAILABLE unknown service "
           "\"web\"\r\n");
}

/* Each error names the offending argument and the expected form. */
static void errors_describe_expected_input(void **state)
{
    static const struct {
        const char *request, *start;
    } cases[] = {
        {"RENW web a\n", "-BADARG unknown command \"RENW\"; did you mean RENEW?"},
        {"REGSITER\n", "-BADARG unknown command \"REGSITER\"; did you mean REGISTER?"},
        {"RENEW web\n", "-BADARG RENEW does not take 1 argument; usage: RENEW <service> <id>"},
        {"RENEW web a b c d\n", "-BADARG RENEW does not take 5 arguments; usage: RENEW <service> <id>"},
        {"RENEW web a b\n", "-BADARG argument 3 (\"b\") must be HOLDER and a name"},
        {"DRAIN web a OFF b\n", "-BADARG argument 3 (\"OFF\") must be OFF, HOLDER and a name, or REASON and a text"},
        {"DEREGISTER web a HOLD 5s b\n", "-BADARG argument 5 (\"b\") must be HOLDER and a name"},
        {"REGISTER web\n", "-BADARG REGISTER does not take 1 argument; usage: REGISTER <service> [address] <port>"},
        {"REGISTER web 10.0.0.5 80 WIEGHT 3\n",
         "-BADARG argument 4: unknown REGISTER option \"WIEGHT\"; did you mean WEIGHT?"},
        {"REGISTER web 10.0.0.5 80 bla\n",
         "-BADARG argument 4: unknown REGISTER option \"bla\"; HELP REGISTER lists the options"},
        {"REGISTER web 10.0.0.5 80 TTL\n", "-BADARG argument 4: TTL requires a value: TTL duration"},
        {"REGISTER web 10.0.0.5 80 META k\n", "-BADARG argument 4: META requires a value: META k v"},
        {"REGISTER web 10.0.0.5 80 TTL 5s TTL 6s\n", "-BADARG argument 6: TTL is given twice"},
        {"REGISTER web 10.0.0.5 80 TTL 5x\n", "-BADARG TTL \"5x\" must be a duration such as 500ms, 30s, 5m or 1h"},
        {"REGISTER web 10.0.0.5 80 TTL 500ms\n", "-BADARG TTL \"500ms\" must be 1s to "},
        {"REGISTER web 10.0.0.5 80 TTL 2d\n", "-BADARG TTL \"2d\" must be 1s to "},
        {"REGISTER web 10.0.0.500 80\n", "-BADARG "},
        {"REGISTER web 10.0.0.5 80000\n", "-BADARG "},
        {"REGISTER -web 10.0.0.5 80\n", "-BADARG "},
        {"REGISTER web 10.0.0.5 80 CHECK \"htp://:80/\"\n", "-BADARG "},
        {"DEREGISTER web a HOLDD 5s\n", "-BADARG argument 3 (\"HOLDD\") must be HOLD"},
        {"DEREGISTER web a HOLD\n", "-BADARG argument 3: HOLD requires a value"},
        {"DEREGISTER web a HOLD 5y\n", "-BADARG HOLD \"5y\" must be a duration of at most "},
        {"DRAIN web a ON\n", "-BADARG argument 3 (\"ON\") must be OFF"},
        {"REPORT web a PASSED\n", "-BADARG argument 3 (\"PASSED\") must be PASSING, WARNING or CRITICAL"},
        {"REPORT web a PASSING\n", "-NOLEASE "},
        {"PICK web TAG\n", "-BADARG argument 2: TAG requires a value"},
        {"PICK web TAG a TAG b\n", "-BADARG argument 4: TAG is given twice"},
        {"PICK web NAME a\n", "-BADARG argument 2 (\"NAME\") must be TAG t or PORT name"},
        {"LIST we!b\n", "-BADARG "},
        {"LIST web SOON\n", "-BADARG argument 2 (\"SOON\") must be SECRETS or CONSISTENT"},
        {"WATCH we!b\n", "-BADARG "},
        {"WATCH web FORM 5\n", "-BADARG argument 2 (\"FORM\") must be FROM, followed by a revision"},
        {"WATCH FROM x5\n", "-BADARG argument 2 (\"x5\") must be the revision"},
        {"WATCH FROM 99999999999999999999\n", "-BADARG argument 2"},
        {"SUBSCRIBE web we!b\n", "-BADARG argument 2: "},
        {"INFO weather\n", "-BADARG unknown INFO section \"weather\"; available sections: "},
        {"HELP weather\n", "-BADARG unknown command \"weather\""},
        {"SELECT 1\n", "-BADARG argument 1 (\"1\") must be 0"},
        {"CONFIG SET save x\n", "-BADARG only CONFIG GET"},
        {"CLIENT KILL x\n", "-BADARG argument 1 (\"KILL\") must be ID, "},
        {"AUTH x\n", "-BADARG this server has no password"},
        {"HELLO 4\n", "-NOPROTO "},
        {"HELLO 3 SETNAM x\n", "-BADARG argument 2 (\"SETNAM\") must be AUTH"},
        {"COMMAND GETKEYS x\n", "-BADARG argument 1 (\"GETKEYS\") must be COUNT, LIST, INFO or DOCS"},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        expect_start(cases[i].request, cases[i].start);
        assert_false(f.is_closed);
    }
    assert_int_equal(registry_revision(f.registry), 1000);
}

static void redis_client_commands_are_supported(void **state)
{
    expect("PING\n", "+PONG\r\n");
    expect("PING hello\n", "$5\r\nhello\r\n");
    expect("SELECT 0\n", "+OK\r\n");
    expect("CLIENT SETNAME me\nCLIENT GETNAME\nCLIENT ID\n", "+OK\r\n$2\r\nme\r\n:1\r\n");
    expect("CLIENT SETINFO LIB-NAME redis-py\n", "+OK\r\n");
    expect_start("CLIENT SETNAME \"a b\"\n", "-BADARG ");
    expect("CONFIG GET save\nCONFIG GET appendonly\nCONFIG GET maxmemory\n",
           "*2\r\n$4\r\nsave\r\n$0\r\n\r\n*2\r\n$10\r\nappendonly\r\n$2\r\nno\r\n*0\r\n");
    expect("COMMAND INFO renew nosuch\n", "*2\r\n*6\r\n$5\r\nrenew\r\n:-3\r\n*1\r\n+fast\r\n:0\r\n:0\r\n:0\r\n$-1\r\n");
    expect("COMMAND DOCS drain\n",
           "*2\r\n$5\r\ndrain\r\n*4\r\n$7\r\nsummary\r\n$84\r\nremoves an instance from DNS responses; returns the "
           "seconds until it is safe to stop\r\n$5\r\ngroup\r\n$7\r\ngeneric\r\n");
    expect_start("COMMAND COUNT\n", ":");
    expect_start("COMMAND\n", "*");
    expect_start("COMMAND LIST\n", "*");
    expect_start("HELP\n", "*");
    expect("HELP renew\n",
           "*2\r\n$34\r\nRENEW <service> <id> [HOLDER name]\r\n$98\r\n    renews a lease; returns its duration in "
           "seconds, or -NOLEASE if the instance is not registered\r\n");
}

static void hello_chooses_the_protocol(void **state)
{
    expect("HELLO\n", "*22\r\n$6\r\nserver\r\n$8\r\nrollcall\r\n$7\r\nversion\r\n$5\r\n1.0.0\r\n$5\r\nproto\r\n:2\r\n$"
                      "2\r\nid\r\n:1\r\n"
                      "$4\r\nmode\r\n$10\r\nstandalone\r\n$4\r\nrole\r\n$6\r\nmaster\r\n$7\r\nmodules\r\n*0\r\n"
                      "$17\r\nrollcall_protocol\r\n:1\r\n$13\r\nfeature_level\r\n:6\r\n$10\r\noverloaded\r\n:0\r\n"
                      "$5\r\nfresh\r\n:1\r\n");
    expect_start("HELLO 3 SETNAME me\n", "%11\r\n$6\r\nserver\r\n");
    expect("CLIENT GETNAME\n", "$2\r\nme\r\n");
    expect_start("REGISTER web 10.0.0.5 80 ID a META k v\n", "*3");
    expect_start("LIST web\n", "*1\r\n%39\r\n$2\r\nid\r\n");
    expect_has("LIST web\n", "$4\r\nmeta\r\n%1\r\n");
    expect_has("LIST web\n", "$6\r\nserved\r\n#t\r\n");
    expect_has("LIST web\n", "$8\r\ndraining\r\n#f\r\n");
    expect("RESET\nCLIENT GETNAME\n", "+RESET\r\n$-1\r\n");
}

static void password_is_required(void **state)
{
    expect_start("RENEW web a\n", "-NOAUTH authentication required: send");
    expect_start("PING\n", "-NOAUTH ");
    expect_start("HELLO 3\n", "-NOAUTH ");
    expect_start("AUTH sesam\n", "-NOAUTH invalid password, token");
    expect_start("AUTH sesamee\n", "-NOAUTH ");
    expect_start("AUTH \"\"\n", "-NOAUTH ");
    expect_start("AUTH root sesame\n", "-NOAUTH ");
    expect_start("PING\n", "-NOAUTH ");
    assert_int_equal(f.client.auth_failures, 4);
    expect("AUTH default sesame\nPING\n", "+OK\r\n+PONG\r\n");
    expect_start("RESET\nPING\n", "+RESET\r\n-NOAUTH ");
    expect("AUTH sesame\nPING\n", "+OK\r\n+PONG\r\n");
    protocol_reconnect(&f);
    expect_start("HELLO 3 AUTH default sesame SETNAME x\n", "%11\r\n");
    expect("PING\n", "+PONG\r\n");
}

static void info_reports_metrics(void **state)
{
    expect_start("REGISTER web 10.0.0.5 80 ID a\n", "*3");
    expect_has("INFO\n", "# Registry\r\nrevision:1001\r\nservices:1\r\ninstances:1\r\nserved:1\r\n");
    expect_has("INFO REGISTRY\n", "state_passing:1\r\n");
    expect_has("INFO everything\n", "registers_total:1\r\n");
}

static void quit_and_bad_framing_close_connection(void **state)
{
    expect("QUIT\nPING\n", "+OK\r\n");
    assert_true(f.is_closed);
    protocol_reconnect(&f);
    expect_start("POST /x HTTP/1.1\r\nHost: localhost\r\n\r\nREGISTER evil 10.0.0.1 80\r\n",
                 "-BADARG this port speaks the rollcall");
    assert_true(f.is_closed);
    protocol_reconnect(&f);
    expect_start("Host: localhost\n", "-BADARG this port speaks");
    assert_true(f.is_closed);
    protocol_reconnect(&f);
    expect_start("*1\r\n:4\r\n", "-BADARG framing: unexpected byte 0x3a");
    assert_true(f.is_closed);
    protocol_reconnect(&f);
    expect("LIST\n", "*0\r\n");
}

/* HELP, COMMAND and the man page are generated from the command table. */
static void command_table_is_complete(void **state)
{
    size_t n;
    const struct command *all = command_table(&n);

    for (size_t i = 0; i < n; i++) {
        struct resp_arg word = {.text = strdup(all[i].name), .len = strlen(all[i].name)};
        assert_ptr_equal(command_find(&word), &all[i]);
        free(word.text);
        assert_true(all[i].min >= 1 && (all[i].max == 0 || all[i].max >= all[i].min));
        assert_true(strlen(all[i].help) > 10 && all[i].usage != NULL);
    }
}

/* ── options of REPORT, DEREGISTER and ALERTS ── */

static void invalid_options_are_named_by_their_position(void **state)
{
    static const char *const rows[][2] = {
        {"REPORT web a CRITICAL CHECK 1 CHECK 1\n", "-BADARG argument 6"},
        {"REPORT web a CRITICAL FAILURE ERROR FAILURE ERROR\n", "-BADARG argument 6"},
        {"REPORT web a CRITICAL FAILING 1 FAILING 1\n", "-BADARG argument 6"},
        {"REPORT web a CRITICAL note PUBLIC 1 PUBLIC 1\n", "-BADARG argument 7"},
        {"REPORT web a CRITICAL OTHER 1\n", "-BADARG argument 4"},
        {"REPORT web a CRITICAL FAILURE SLOW\n", "-BADARG argument 5"},
        {"REPORT web a CRITICAL FAILING long\n", "-BADARG argument 5"},
        {"REPORT web a CRITICAL PUBLIC all\n", "-BADARG argument 5"},
        {"REPORT web a CRITICAL PUBLIC 0\n", "-BADARG argument 5"},
        {"REPORT web a CRITICAL PUBLIC 512\n", "-BADARG argument 5"},
        {"REPORT web a WARNING FAILURE ERROR\n", "-BADARG FAILURE needs the status CRITICAL"},
        {"REPORT web a PASSING FAILING 1\n", "-BADARG FAILING needs the status CRITICAL"},
        {"DEREGISTER web a CRASHED 1\n", "-BADARG argument 4: CRASHED takes no value"},
        {"DEREGISTER web a RELEASE 1\n", "-BADARG argument 3"},
        {"REGISTER web 10.0.0.5 80 KEEPER a@b\n", "-BADARG argument 4: unknown REGISTER option"},
        {"ALERTS DISMISS\n", "-BADARG argument 1"},
        {"ALERTS LIST\n", "-BADARG argument 1"},
        {"ALERTS LIST web a\n", "-BADARG argument 1"},
        {"ALERTS SHOW web\n", "-BADARG argument 1"},
        {"TOKEN LIST ALL\n", "-BADARG argument 2"},
        {"TOKEN LIST USAGE ALL\n", "-BADARG argument 2"},
        {"TOKEN REMAINS \"\"\n", "-BADARG argument 2"},
        {"ZONE a..b\n", "-BADARG argument 1"},
        {"ZONE d first\n", "-BADARG argument 2"},
        {"ZONE service.local 425201762304\n", "-UNAVAILABLE the zone has changed"},
        {"ZONE d 0\n", "-BADARG this server has no domain \"d\""},
    };
    expect_start("AUTH sesame\n", "+OK");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        expect_start(rows[i][0], rows[i][1]);
}

static void report_passes_on_all_its_options(void **state)
{
    static const char *const words[] = {"REPORT",  "web",     "a",       "CRITICAL", "note",  "PUBLIC", "511",
                                        "FAILURE", "REFUSED", "FAILING", "256",      "CHECK", "2"};
    char texts[ARRAY_LEN(words)][16];
    struct resp_arg argv[ARRAY_LEN(words)];
    for (size_t i = 0; i < ARRAY_LEN(words); i++)
        argv[i] = (struct resp_arg){.text = strcpy(texts[i], words[i]), .len = strlen(words[i])};
    struct command_call call = {
        .server = &f.server, .client = &f.client, .argv = argv, .argc = ARRAY_LEN(argv), .reply.out = &f.out};
    assert_int_equal(command_run(command_find(argv), &call), COMMAND_EVENT);
    const struct check_report *report = &call.event.u.report;
    assert_string_equal(report->note, "note");
    assert_int_equal(report->public_len, 511);
    assert_int_equal(report->failure, FAILURE_REFUSED);
    assert_true(report->is_provisional);
    assert_int_equal(report->failing_s, FAILING_MAX_S);
    assert_string_equal(report->check, "2");
}

static void alerts_accepts_patterns_as_long_as_a_service_name(void **state)
{
    char request[SERVICE_NAME_MAX + 32];
    snprintf(request, sizeof(request), "ALERTS LIST %0*d\n", SERVICE_NAME_MAX, 0);
    expect(request, "*0\r\n");
    snprintf(request, sizeof(request), "ALERTS LIST %0*d\n", SERVICE_NAME_MAX + 1, 0);
    expect_start(request, "-BADARG argument 2");
    expect("ALERTS\n", "*0\r\n");
    expect("ALERTS DISMISS web\n", ":0\r\n");
}

/* ── tokens ── */

#define SECRET(name) name "-0123456789abcdef0123456789abcdef"

static int setup_tokens(void **state)
{
    static const char text[] =
        "root " SECRET("root") " admin\n"
                               "ci " SECRET("ci") " write=*\n"
                                                  "web " SECRET("web") " write=web\n"
                                                                       "viewer " SECRET("viewer") " read=*\n";
    const struct access_sources sources = {.path = "tokens", .text = text, .len = strlen(text)};
    protocol_fixture_init(&f, NULL);
    struct access_tokens *configured;
    int rc = access_tokens_new(&sources, &configured, NULL);
    f.tokens = access_tokens_merge(configured, f.registry, FALLBACK_NOTHING);
    access_tokens_free(configured);
    f.server.tokens = f.tokens;
    protocol_reconnect(&f);
    f.client.access.is_local = false;
    strcpy(f.client.access.address, "10.0.0.9");
    return rc;
}

#define use_token(name) expect("AUTH " SECRET(name) "\n", "+OK\r\n")

static void commands_need_their_rights(void **state)
{
    use_token("web");
    expect_start("ZONE d\n", "-NOPERM ");
    expect_start("VIRTUAL db\n", "-NOPERM ");
    expect("VIRTUAL web\n", "*0\r\n");
    expect("VIRTUAL\n", "*0\r\n");
    expect_start("ALERTS DISMISS db\n", "-NOPERM ");
    expect_start("DEREGISTER web a RELEASE\n", "-NOPERM ");
    expect_start("TOKEN REMAINS web\n", "-NOPERM ");
}

static void a_writer_of_any_service_may_drain_its_own_host(void **state)
{
    use_token("viewer");
    expect_start("HOST @10.0.0.9 DRAIN\n", "-NOPERM ");
    use_token("web");
    expect_start("HOST 10.0.0.9 DRAIN\n", "-NOPERM ");
    expect_start("HOST ci@10.0.0.9 DRAIN\n", "-NOPERM ");
    expect_start("HOST @10.0.0.8 DRAIN\n", "-BADARG the server sees this host as 10.0.0.9; ");
    expect_has("HOST @127.0.0.1 DRAIN\n", "use --host web@10.0.0.9\r\n");
    expect("HOST @10.0.0.9 DRAIN\n", ":0\r\n");
    expect("HOST web@10.0.0.9 OFF\n", ":1\r\n");
    f.client.access.is_local = true;
    expect_start("HOST @10.0.0.8 DRAIN\n", "-BADARG ");
    expect("HOST @127.0.0.1 DRAIN\n", ":0\r\n");
}

static void the_token_of_a_drained_host_may_begin_with_an_at_sign(void **state)
{
    expect("HOST @ops@10.0.0.8 DRAIN\n", ":0\r\n");
    expect_has("OVERRIDE\n", "@ops@10.0.0.8");
    expect("HOST @ops@10.0.0.8 OFF\n", ":1\r\n");
}

static void only_a_holder_that_leaves_the_lease_to_the_server_is_a_keeper(void **state)
{
    static const char *const others[] = {
        "REGISTER web 10.0.0.5 80 ID a\n",
        "REGISTER web 10.0.0.5 80 ID a HOLDER h TTL 30s\n",
    };
    use_token("web");
    for (size_t i = 0; i < ARRAY_LEN(others); i++) {
        expect_start(others[i], "*3\r\n");
        assert_null(strstr(protocol_exchange(&f, "LIST web\n"), "web@10.0.0.9"));
    }
    expect_start("REGISTER web 10.0.0.5 80 ID a HOLDER h\n", "*3\r\n");
    expect_has("LIST web\n", "\r\nweb@10.0.0.9\r\n");
}

static void a_lease_ends_only_for_its_holder(void **state)
{
    expect_start("REGISTER web 10.0.0.5 80 ID a HOLDER h\n", "*3\r\n");
    expect("RENEW web a HOLDER h\n", ":30\r\n");
    expect_start("RENEW web a HOLDER other\n", "-");
    protocol_exchange(&f, "DEREGISTER web a HOLDER other\n");
    expect("DEREGISTER web a CRASHED HOLDER h\n", ":1\r\n");
}

static void token_list_has_the_clients_only_on_request(void **state)
{
    use_token("root");
    assert_null(strstr(protocol_exchange(&f, "TOKEN LIST\n"), "clients"));
    assert_null(strstr(protocol_exchange(&f, "TOKEN LIST HASHES\n"), "clients"));
    access_note_request(&f.client.access, f.time.mono_ms);
    protocol_advance(&f, 1500);
    expect_start("TOKEN LIST USAGE\n", "*4\r\n*14\r\n");
    expect_has("TOKEN LIST USAGE\n",
               "clients\r\n*1\r\n*4\r\n" FIELD("$7\r\naddress", "$8\r\n10.0.0.9") FIELD("$7\r\nidle_ms", ":1500"));
}

/* Compares the reply to TOKEN REMAINS as words, without the lengths of the strings. */
static void expect_remains_of_ci(const char *expected)
{
    struct buf words = {0};
    use_token("root");
    for (const char *line = protocol_exchange(&f, "TOKEN REMAINS ci\n"); *line != '\0'; line = strchr(line, '\n') + 1)
        if (line[0] != '$')
            buf_printf(&words, "%.*s ", (int)strcspn(line, "\r"), line);
    assert_string_equal(buf_cstr(&words), expected);
    buf_fini(&words);
}

static void a_token_leaves_behind_its_lasting_instances(void **state)
{
    use_token("ci");
    protocol_exchange(&f, "REGISTER web 10.0.0.1 80 ID short TTL 60s HOLDER h\n"
                          "REGISTER web 10.0.0.2 80 ID long TTL 61s HOLDER h\n"
                          "REGISTER web 10.0.0.3 80 ID permanent TTL 0\n"
                          "REGISTER web 10.0.0.4 80 ID drained TTL 10s HOLDER h\nDRAIN web drained\n"
                          "REGISTER web 10.0.0.5 80 ID parked TTL 10s HOLDER h\n");
    use_token("root");
    protocol_exchange(&f, "REGISTER web 10.0.0.6 80 ID other TTL 0\nHOST 10.0.0.5 DRAIN\nSILENCE web 1h\n");
    expect_remains_of_ci("*4 *12 kind instance service web id long address 10.0.0.2 port :80 lease_ms :61000 "
                         "*12 kind instance service web id permanent address 10.0.0.3 port :80 lease_ms :0 "
                         "*12 kind instance service web id drained address 10.0.0.4 port :80 lease_ms :10000 "
                         "*12 kind instance service web id parked address 10.0.0.5 port :80 lease_ms :10000 ");
}

static void a_token_leaves_behind_what_it_has_done_to_others(void **state)
{
    use_token("web");
    protocol_exchange(&f, "REGISTER web 10.0.0.1 80 ID a\nREGISTER web 10.0.0.2 80 ID b\n");
    use_token("ci");
    protocol_exchange(&f, "DRAIN web a\nDEREGISTER web b HOLD 1m\nHOST 10.0.0.7 DRAIN\nSILENCE db 1m\n");
    expect_remains_of_ci("*4 *10 kind drain service web id a address 10.0.0.1 port :80 *6 kind hold service web id b "
                         "*4 kind host_drain host 10.0.0.7 *4 kind silence service db ");
    protocol_exchange(&f, "DRAIN web a OFF\nDEREGISTER web b RELEASE\nHOST 10.0.0.7 OFF\nSILENCE db 0\n");
    expect_remains_of_ci("*0 ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(register_renew_expire_and_deregister, setup, teardown),
        cmocka_unit_test_setup_teardown(repeating_a_registration_renews_it, setup, teardown),
        cmocka_unit_test_setup_teardown(events_lists_failures, setup, teardown),
        cmocka_unit_test_setup_teardown(silences_are_listed, setup, teardown),
        cmocka_unit_test_setup_teardown(register_accepts_every_option, setup, teardown),
        cmocka_unit_test_setup_teardown(regions_are_validated_and_listed, setup, teardown),
        cmocka_unit_test_setup_teardown(lease_is_reported_in_whole_seconds, setup, teardown),
        cmocka_unit_test_setup_teardown(permanent_instances_have_no_expiry, setup, teardown),
        cmocka_unit_test_setup_teardown(services_are_listed_with_their_states, setup, teardown),
        cmocka_unit_test_setup_teardown(drain_and_report_change_state, setup, teardown),
        cmocka_unit_test_setup_teardown(hold_blocks_reregistration, setup, teardown),
        cmocka_unit_test_setup_teardown(pick_returns_a_served_instance, setup, teardown),
        cmocka_unit_test_setup_teardown(replies_keep_the_order_of_requests, setup, teardown),
        cmocka_unit_test_setup_teardown(errors_describe_expected_input, setup, teardown),
        cmocka_unit_test_setup_teardown(redis_client_commands_are_supported, setup, teardown),
        cmocka_unit_test_setup_teardown(hello_chooses_the_protocol, setup, teardown),
        cmocka_unit_test_setup_teardown(password_is_required, setup_password, teardown),
        cmocka_unit_test_setup_teardown(info_reports_metrics, setup, teardown),
        cmocka_unit_test_setup_teardown(quit_and_bad_framing_close_connection, setup, teardown),
        cmocka_unit_test_setup_teardown(command_table_is_complete, setup, teardown),
        cmocka_unit_test_setup_teardown(invalid_options_are_named_by_their_position, setup_password, teardown),
        cmocka_unit_test_setup_teardown(report_passes_on_all_its_options, setup, teardown),
        cmocka_unit_test_setup_teardown(alerts_accepts_patterns_as_long_as_a_service_name, setup, teardown),
        cmocka_unit_test_setup_teardown(commands_need_their_rights, setup_tokens, teardown),
        cmocka_unit_test_setup_teardown(a_writer_of_any_service_may_drain_its_own_host, setup_tokens, teardown),
        cmocka_unit_test_setup_teardown(the_token_of_a_drained_host_may_begin_with_an_at_sign, setup, teardown),
        cmocka_unit_test_setup_teardown(only_a_holder_that_leaves_the_lease_to_the_server_is_a_keeper, setup_tokens,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_token_leaves_behind_its_lasting_instances, setup_tokens, teardown),
        cmocka_unit_test_setup_teardown(a_token_leaves_behind_what_it_has_done_to_others, setup_tokens, teardown),
        cmocka_unit_test_setup_teardown(a_lease_ends_only_for_its_holder, setup, teardown),
        cmocka_unit_test_setup_teardown(token_list_has_the_clients_only_on_request, setup_tokens, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
