/* Every way in which data enters a server. See spelling.h for the placeholders in the patterns. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "control/servicefile/file.h"
#include "control/sync/consul.h"
#include "tests/fuzz/journey/journey.h"

#define LINES_MAX 4 /* options of a registration, records of a zone, or sections of a configuration */

/* clang-format off */
static const char *const registrations[] = {
    "REGISTER '%' & #", "REGISTER '%.%' & #", "REGISTER '%' & # ID '%'", "REGISTER '%' & 53/udp ID '%'",
    "REGISTER '%' & # CHECK 'ttl 1h'", "REGISTER '$' & # ID '^'",
};
static const char *const register_options[] = {
    " TAG '%'", " TAG '%'", " TAG '<'", " META '%' '%'", " META '%' '<'", " META consul-id '%'",
    " META consul-node '%'", " PORT '%' #", " PORT '%' 53/udp", " WEIGHT #", " PRIORITY #", " TTL #", " REGION '%'",
    " ADDR '%' &", " STATED_ID '%'", " NODE '%'", " BOUND", " CLIENT '%'", " SOURCE '%'", " SOURCE '<'",
    " AUTHOR 'remote:%'", " HOST_NAME '%'", " HOST_ADDRESS '%'", " HOLDER '%' HOST_NAME '%' HOST_ADDRESS &",
    " HOLDER '%' RENEW_TIMEOUT 1", " CHECK 'ttl 1s'", " CHECK 'ttl 1h tag=%'", " CHECK 'ttl 1h initial=passing'",
    " CHECK 'agent:%'", " CHECK 'tcp://%:80 tag=%'", " CHECK 'http://:80/<'",
};
static const char *const commands[] = {
    "REPORT '$' '^' PASSING", "REPORT '$' '^' CRITICAL '<'", "REPORT '$' '^' WARNING '%' CHECK #",
    "RENEW '$' '^'", "HEARTBEAT '%' MACHINE #", "HOSTINFO '%' '%' & '%' failing", "HOSTINFO '%' GONE", "HOSTS",
    "DRAIN '$' '^'", "DRAIN '$' '^' OFF", "DRAIN '$' '^' HOLDER '%'",
    "DEREGISTER '$' '^'", "DEREGISTER '$' '^' CRASHED", "DEREGISTER '$' '^' HOLD 1h",
    "OVERRIDE '$' '^' WEIGHT # PRIORITY # FORCE", "OVERRIDE '$' ANSWER balanced FORCE", "OVERRIDE '$' ANSWER one",
    "OVERRIDE '$' '^' RESET",
    "HOST & DRAIN '<'", "HOST '%' DRAIN '%'", "HOST '%@&' DRAIN", "HOST & OFF", "HOST '%' OFF",
    "SILENCE '$' 1h '<'", "SILENCE '%' 1h '%'", "SILENCE '$' 0", "ALERTS DISMISS '%'", "ALERTS DISMISS *",
    "TOKEN GRANT '%' 'write=$'",
    "TOKEN REVOKE '%'", "PICK '$'", "PICK '$' TAG '%'", "EXPLAIN '%.$.service.local'", "EXPLAIN '%'",
    "SHARED APPLY '%' '[service %]\\nttl = #s'", "SHARED APPLY '%' '[region %]\\nsubnets = 10.128.0.0/9'",
    "SHARED APPLY '%' '[dns]\\ndomain = service.local, %'",
};
static const char *const http_requests[] = {
    "PUT /v1/agent/service/register {'Name':'%','ID':'%','Address':'&','Port':#,'Tags':['%','%'],'Meta':{'%':'%'}}",
    "PUT /v1/agent/service/register {'Name':'%','Port':#,'Meta':{'a':'<'},'Check':{'TTL':'1h','Notes':'<'}}",
    "PUT /v1/agent/service/register {'Name':'%','Weights':{'Passing':#,'Warning':#},"
        "'Checks':[{'TTL':'1s','CheckID':'%','Name':'%'},{'TTL':'1h','Status':'warning'}]}",
    "PUT /v1/agent/service/register {'Name':'%','ID':'%:%','EnableTagOverride':true,"
        "'TaggedAddresses':{'%':{'Address':'%','Port':#}},'Locality':{'Region':'%','Zone':'%'}}",
    "PUT /v1/agent/service/deregister/^", "PUT /v1/agent/service/maintenance/^?enable=true",
    "PUT /v1/agent/maintenance?enable=false", "PUT /v1/agent/maintenance?enable=true",
    "PUT /v1/agent/check/register {'ID':'%','Name':'%','ServiceID':'^','TTL':'1h'}", "PUT /v1/agent/check/deregister/%",
    "PUT /v1/agent/check/pass/service:^?note=%", "PUT /v1/agent/check/update/% {'Status':'critical','Output':'<'}",
    "PUT /v1/catalog/register {'Node':'%','Address':'&','NodeMeta':{'%':'%'},"
        "'Service':{'Service':'%','ID':'%','Port':#,'Tags':['%']}}",
    "PUT /v1/catalog/register {'Node':'%','Address':'&','Service':{'Service':'%.%','ID':'a'},"
        "'Check':{'ServiceID':'a','CheckID':'%','Name':'%','Status':'warning','Output':'<'}}",
    "PUT /v1/catalog/deregister {'Node':'%','ServiceID':'^'}", "PUT /v1/catalog/deregister {'Node':'%','CheckID':'%'}",
    "PUT /v1/catalog/deregister {'Node':'%'}",
    "PUT /v1/instances/$/^?drain=yes", "PUT /v1/instances/$/^?weight=#", "DELETE /v1/instances/$/^",
    "PUT /v1/services/$?answer=one", "PUT /v1/hosts/%?drain=yes", "PUT /v1/hosts/%@&?drain=yes",
    "GET /v1/catalog/node/%", "GET /v1/health/node/%", "GET /v1/agent/service/^", "GET /v1/explain/%.$",
};
static const char *const service_files[] = {
    "{'services':{'%':['10.0.0.1:#','[fd00::1]:#']}}",
    "{'service':{'name':'%','id':'%','address':'&','port':#,'tags':['%'],'meta':{'%':'%'}}}",
    "{'service':{'name':'$','id':'^','address':'&','ports':{'%':#},'host_name':'%','check':{'ttl':'1h'}}}",
};
static const char *const etcd_values[] = {
    "&:#", "{'host':'&','port':#,'text':'%'}", "{'host':'%','weight':#}", "{'Op':0,'Addr':'&:#','Metadata':{'%':'%'}}",
};
static const char consul_listing[] =
    "[{'Node':'%','Address':'&','Services':[{'Service':'%','ID':'%','Port':#,'Tags':['%'],'Meta':{'%':'%'}}],"
    "'Checks':[{'ServiceID':'%','Status':'critical','Output':'<'}]}]";
static const char *const config_sections[] = {
    "[service %]\nanswer = balanced\n", "[service $]\nmax_answers = 1\non_empty = all\n",
    "[service $]\nvirtual = 198.18.0.10:80\n", "[region %]\nsubnets = 10.0.0.0/9\n",
    "[region %]\nsubnets = 10.128.0.0/9, fd00::/8\n",
};
static const char *const domains[] = {
    "service.local", "service.local, %", "service.local, %.%", "service.local, node.consul, 10.in-addr.arpa",
};
static const char *const zone_records[] = {
    "$ A 10.9.9.9\n", "^.$ AAAA fd00::9\n", "*.% A 10.9.9.9\n", "%.node A 10.9.9.9\n", "% CNAME $\n", "$ TXT '%'\n",
    "%.$ TXT '%'\n", "$ MX # %\n", "_%._tcp.$ SRV 0 # # %\n", "$ NS ns.example.\n", "a% DNAME example.\n",
};
/* clang-format on */

static void spell_some(struct server *s, struct choices *c, const char *const *patterns, size_t n, struct buf *out)
{
    for (unsigned left = choose(c, LINES_MAX + 1); left > 0; left--)
        spell(c, s->registry, patterns[choose(c, n)], out);
}

/* ── requests ── */

static void send_registration(struct server *s, struct choices *c, struct buf *text)
{
    spell(c, s->registry, CHOOSE(c, registrations), text);
    spell_some(s, c, register_options, ARRAY_LEN(register_options), text);
    server_request(s, buf_cstr(text));
}

static void send_command(struct server *s, struct choices *c, struct buf *text)
{
    spell(c, s->registry, CHOOSE(c, commands), text);
    server_request(s, buf_cstr(text));
}

/* Sends what `rollcall drain --self` does. The server makes a name for the host from that of the client's token. */
static void drain_self(struct server *s, struct choices *c, struct buf *text)
{
    static const char *const endings[] = {"DRAIN", "DRAIN '%' MACHINE #", "OFF"};
    buf_printf(text, "HOST @%s ", s->protocol.client.access.address);
    spell(c, s->registry, CHOOSE(c, endings), text);
    server_request(s, buf_cstr(text));
}

static void send_http(struct server *s, struct choices *c, struct buf *text)
{
    spell(c, s->registry, CHOOSE(c, http_requests), text);
    server_request(s, buf_cstr(text));
}

static const char *const secrets[] = {"secret-1", "secret-2", "secret-3", ADMIN_SECRET};
static const char *const client_addresses[] = {"127.0.0.1", "10.0.0.1", "10.0.0.2", "fd00::1"};

/* Falls back to the admin's token if the secret is unknown, because all further requests would be refused. */
static void log_in(struct server *s, struct choices *c, const char *secret)
{
    const char *address = CHOOSE(c, client_addresses);
    server_login(s, secret, address);
    if (s->tokens != NULL && !access_is_authenticated(&s->protocol.client.access))
        server_login(s, ADMIN_SECRET, address);
}

static void change_client(struct server *s, struct choices *c, struct buf *text)
{
    log_in(s, c, CHOOSE(c, secrets));
}

/* Creates a token, and continues as its client. */
static void create_token(struct server *s, struct choices *c, struct buf *text)
{
    static const char *const starts[] = {"TOKEN CREATE '%' ", "TOKEN REPLACE '%' ", "TOKEN CREATE '%.#' ",
                                         "TOKEN CREATE '%.%.#' "};
    static const char *const rights[] = {"admin", "'write=*'", "'write=*'", "'read=* write=%,%*'"};
    char hash[TOKEN_HASH_LEN + 1];
    const char *secret = secrets[choose(c, ARRAY_LEN(secrets) - 1)];
    must(access_hash(secret, hash));
    server_login(s, ADMIN_SECRET, "127.0.0.1");
    spell(c, s->registry, CHOOSE(c, starts), text);
    buf_printf(text, "%s ", hash);
    spell(c, s->registry, CHOOSE(c, rights), text);
    server_request(s, buf_cstr(text));
    log_in(s, c, secret);
}

/* ── files and imports ── */

static void add_static(struct server *s, const char *service, struct instance_spec *spec, const char *origin)
{
    struct effects x;
    struct err e;
    effects_init(&x);
    if (registry_add_static(s->registry, service, spec, origin, s->time->now_ms, &x, &e) != 0)
        print_comment("rejected", e.text);
    core_effects(s->core, &x, s->time);
    effects_fini(&x);
}

static void add_service_file(struct server *s, struct choices *c, struct buf *text)
{
    const struct service_file_options options = {.label = "a.json", .limits = &spec_default_limits};
    struct service_file file;
    struct err e;
    spell(c, s->registry, CHOOSE(c, service_files), text);
    print_comment("service file", buf_cstr(text));
    if (service_file_parse(buf_cstr(text), text->len, &options, &file, NULL, &e) != 0)
        print_comment("rejected", e.text);
    for (size_t i = 0; i < file.n; i++)
        add_static(s, file.items[i].service, file.items[i].spec, options.label);
    service_file_fini(&file);
}

static void import_etcd_key(struct server *s, struct choices *c, struct buf *text)
{
    static const enum config_import_form forms[] = {IMPORT_SKYDNS, IMPORT_ENDPOINTS, IMPORT_PLAIN};
    static const char *const form_names[] = {"import skydns", "import endpoints", "import plain"};
    unsigned form = choose(c, ARRAY_LEN(forms));
    const struct import_source source = {.form = forms[form], .prefix = "/s/", .prefix_len = strlen("/s/")};
    spell(c, s->registry, "/s/%/%", text);
    size_t key_len = text->len;
    buf_putc(text, ' ');
    spell(c, s->registry, CHOOSE(c, etcd_values), text);
    const char *line = buf_cstr(text);
    print_comment(form_names[form], line);

    const char *value = line + key_len + 1;
    const struct etcd_kv kv = {.key = line, .key_len = key_len, .value = value, .value_len = strlen(value)};
    struct import_instance imported;
    struct err e;
    if (import_read(&source, &kv, &imported, &e) != 0)
        return;
    add_static(s, imported.service, imported.spec, IMPORT_ORIGIN "/s/key");
    spec_unref(imported.spec);
}

static int on_consul_add(void *arg, const struct import_instance *i, const char *key, struct err *e)
{
    struct server *s = arg;
    const struct event ev = {.type = EVENT_REGISTER,
                             .service = i->service,
                             .id = i->spec->id,
                             .u.reg = {.spec = i->spec, .is_imported = true}};
    core_event(s->core, &ev, s->time);
    return 0;
}

static void on_consul_report(void *arg, const char *key, const char *reason)
{
    print_comment("rejected", reason);
}

static void on_consul_wake(void *arg)
{
}

static void import_from_consul(struct server *s, struct choices *c, struct buf *text)
{
    const struct import_sink sink = {
        .arg = s, .add = on_consul_add, .report = on_consul_report, .wake = on_consul_wake};
    struct err e;
    size_t at = 0;
    spell(c, s->registry, consul_listing, text);
    print_comment("import from Consul", buf_cstr(text));
    struct consul_source *source = consul_source_new(&sink, s->registry, s->publisher, 1);
    while (consul_source_apply(source, buf_cstr(text), text->len, &at, &e) == ERR_MORE)
        continue;
    consul_source_free(source);
}

/* ── reloads and time ── */

static void reload(struct server *s, struct choices *c, struct buf *text)
{
    char path[PATH_MAX];
    spell_some(s, c, zone_records, ARRAY_LEN(zone_records), text);
    server_write_file(s, "zone", buf_cstr(text));

    buf_reset(text);
    buf_printf(text, "[dns]\nzone_file = %s\ndomain = ", server_path(s, "zone", path));
    spell(c, s->registry, CHOOSE(c, domains), text);
    buf_putc(text, '\n');
    spell_some(s, c, config_sections, ARRAY_LEN(config_sections), text);
    server_write_file(s, CONFIG_FILE, buf_cstr(text));
    server_reload(s);
}

static void let_time_pass(struct server *s, struct choices *c, struct buf *text)
{
    static const unsigned durations_ms[] = {1300, 1300, 3000, 45000};
    unsigned ms = CHOOSE(c, durations_ms);
    printf("# wait %u ms\n", ms);
    server_advance(s, ms);
}

/* ── the choice of a step ── */

struct step {
    void (*take)(struct server *s, struct choices *c, struct buf *text); /* `text` is empty scratch space. */
    unsigned shares[N_INTERFACES];                                       /* Each column adds up to SHARES. */
};

#define SHARES 32
/* clang-format off */
static const struct step steps[] = {
    /*                   protocol, HTTP */
    {send_registration,  {10,  0}},
    {send_command,       {11,  0}},
    {drain_self,         { 2,  0}},
    {create_token,       { 2,  0}},
    {send_http,          { 0, 24}},
    {change_client,      { 1,  2}},
    {add_service_file,   { 1,  1}},
    {import_etcd_key,    { 1,  1}},
    {import_from_consul, { 1,  1}},
    {reload,             { 2,  2}},
    {let_time_pass,      { 1,  1}},
};
/* clang-format on */

void step_take(struct server *s, struct choices *c)
{
    const struct step *step = steps;
    for (unsigned share = choose(c, SHARES); share >= step->shares[s->interface]; step++)
        share -= step->shares[s->interface];
    struct buf text = {0};
    step->take(s, c, &text);
    buf_fini(&text);
    server_advance(s, 1); /* publishes the changes */
}
