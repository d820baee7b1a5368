#include "tests/fuzz/journey/server.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/array.h"
#include "base/io/file.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/store/io/sqlite.h"
#include "daemon/schema.h"
#include "model/registry/setting/shared_config.h"
#include "platform/config/shared.h"

void print_comment(const char *label, const char *text)
{
    do {
        int len = (int)strcspn(text, "\n");
        printf("# %s: %.*s\n", label, len, text);
        text += len + strspn(text + len, "\n");
    } while (*text != '\0');
}

const char *server_path(const struct server *s, const char *file, char out[PATH_MAX])
{
    must(snprintf(out, PATH_MAX, "%s/%s", s->directory, file) < PATH_MAX);
    return out;
}

void server_write_file(const struct server *s, const char *file, const char *text)
{
    char path[PATH_MAX];
    print_comment(file, text);
    FILE *f = fopen(server_path(s, file, path), "we");
    must(f != NULL && fputs(text, f) >= 0 && fclose(f) == 0);
}

/* ── the store ── */

/* The memory store confirms the writes, so that a journey does not depend on the timing of SQLite's thread. */
static int submit_to_both(struct store *store, const struct store_op *op)
{
    struct server *s = (struct server *)store;
    must(s->sqlite == NULL || store_sqlite.submit(s->sqlite, op) == 0);
    return store_memory.submit(s->memory, op);
}

static size_t poll_memory(struct store *store, struct store_update *out, size_t cap)
{
    return store_memory.poll(((struct server *)store)->memory, out, cap);
}

static const struct store_vtable store_both = {
    .name = "journey", .is_durable = true, .submit = submit_to_both, .poll = poll_memory};

static void on_wake(void *arg)
{
}

static int load_record(const struct store_record *record, void *arg)
{
    struct server *s = arg;
    return record->is_saved_health ? 0 : core_restore(s->core, record, s->time);
}

static int save_record(const struct store_op *op, void *sqlite)
{
    return store_sqlite.submit(sqlite, op);
}

void server_open_sqlite(struct server *s, bool is_new)
{
    char path[PATH_MAX];
    struct err e;
    if (is_new) {
        (void)unlink(server_path(s, STORE_FILE ".lock", path));
        (void)unlink(server_path(s, STORE_FILE, path));
    }
    int rc = store_sqlite.open(server_path(s, STORE_FILE, path), on_wake, NULL, &s->sqlite, &e);
    if (rc == 0)
        rc = store_sqlite.load(s->sqlite, load_record, s, &e);
    if (rc != 0)
        print_comment("cannot start", e.text);
    must(rc == 0);
    if (is_new)
        must(registry_save(s->registry, s->time->now_ms, save_record, s->sqlite) == 0);
}

void server_close_sqlite(struct server *s)
{
    store_sqlite.close(s->sqlite);
    s->sqlite = NULL;
}

/* ── the configuration ── */

/* Returns the published shared settings, or NULL. */
static struct ini_file *read_shared(const struct server *s)
{
    struct shared_version version;
    struct ini_file *shared = NULL;
    struct err e;
    const struct registry_setting *setting = registry_shared_config(s->registry, &version);
    if (setting == NULL)
        return NULL;
    const struct config_layer layer = {.label = SHARED_LABEL, .text = setting->value, .len = setting->len};
    must(shared_read(&daemon_schema, &layer, &shared, &e) == 0);
    return shared;
}

static int parse_config(const char *text, const struct ini_file *shared, struct config **out, struct err *e)
{
    const struct config_layer layer = {.label = CONFIG_FILE, .text = text, .len = strlen(text)};
    const struct config_source source = {.schema = &daemon_schema, .shared = shared};
    return config_parse_layers(&layer, 1, &source, out, e);
}

static void configure_registry(struct server *s, const struct config *c, const struct zones *zones)
{
    struct service_section *sections = xcalloc(c->n_services + 1, sizeof(*sections));
    for (size_t i = 0; i < c->n_services; i++)
        sections[i] = (struct service_section){.name = c->services[i].name, .policy = c->services[i].policy};
    struct effects x;
    effects_init(&x);
    *s->options = c->registry.options;
    must(registry_configure(s->registry, s->options, &c->dns.policy, sections, c->n_services, s->time->now_ms, &x) ==
         0);
    core_effects(s->core, &x, s->time);
    registry_reserve(s->registry, &zones->reserved, &x);
    core_effects(s->core, &x, s->time);
    effects_fini(&x);
    free(sections);
}

static void configure_publisher(struct server *s, const struct config *c, const struct zones *zones)
{
    const struct publish_options options = {
        .answer.txt_meta = "*",
        .domains = zones->domains,
        .n_domains = zones->n_domains,
        .negative_ttl_s = c->dns.negative_ttl_s,
        .ttl_min_s = c->dns.ttl_min_s,
        .ttl_s = c->dns.policy.ttl_s,
        .services = c->services,
        .n_services = c->n_services,
        .regions = {.regions = c->regions, .n = c->n_regions, .threshold = (uint8_t)c->dns.region_threshold},
    };
    publish_configure(s->publisher, &options, s->time->now_ms);
}

static void apply_config(struct server *s, const char *text)
{
    struct config *config = NULL;
    struct zones *zones;
    struct err e;
    struct ini_file *shared = read_shared(s);
    int rc = parse_config(text, shared, &config, &e);
    shared_free(shared);
    if (rc == 0)
        rc = zones_load(config, s->zones, &zones, &e);
    if (rc != 0) {
        print_comment("rejected", e.text);
        config_free(config);
        return;
    }
    configure_registry(s, config, zones);
    configure_publisher(s, config, zones);
    config_free(s->config);
    zones_unref(s->zones);
    s->config = config;
    s->zones = zones;
}

void server_reload(struct server *s)
{
    char path[PATH_MAX];
    struct buf text = {0};
    puts("# reload");
    must(file_read(server_path(s, CONFIG_FILE, path), &text) == 0);
    apply_config(s, buf_cstr(&text));
    buf_fini(&text);
}

/* ── the daemon's side of SHARED and INFO ── */

static int show_shared(void *arg, bool has_secrets, struct writer *w, struct err *e)
{
    struct buf text = {0};
    struct ini_file *shared = read_shared(arg);
    if (shared != NULL) {
        buf_puts(&text, SHARED_CONFIG_HEADER "1\n");
        shared_write(shared, SHARED_FORM_SECRETS, &text);
    }
    writer_open_map(w, NULL);
    writer_text(w, "text", buf_cstr(&text));
    writer_close_map(w);
    shared_free(shared);
    buf_fini(&text);
    return 0;
}

static int prepare_shared(void *arg, const struct shared_request *q, const char **text, struct err *e)
{
    struct server *s = arg;
    struct ini_file *shared = NULL;
    struct config *config = NULL;
    int rc = shared_read(&daemon_schema, &q->layer, &shared, e);
    if (rc == 0)
        rc = parse_config("", shared, &config, e);
    if (rc == 0) {
        shared_set_authors(shared, NULL, q->token);
        buf_reset(&s->shared_text);
        buf_printf(&s->shared_text, SHARED_CONFIG_HEADER "1" SHARED_CONFIG_TIME "%" PRIu64 "\n", s->time->wall_us);
        shared_write(shared, SHARED_FORM_STORED, &s->shared_text);
        *text = buf_cstr(&s->shared_text);
    }
    config_free(config);
    shared_free(shared);
    return rc;
}

/* `rollcall restore` compares this ID with that of the backup, and an exported zone has all metadata. */
static void collect_info(void *arg, struct metric_sink *sink)
{
    struct info {
        const char *id, *txt_meta;
    };
    static const struct metric rows[] = {{"registry_id", NULL, "", METRIC_MEMBER(struct info, id)}};
    static const struct metric_table table = METRIC_TABLE(INFO_STORE, rows);
    static const struct metric dns_rows[] = {{"txt_meta", NULL, "", METRIC_MEMBER(struct info, txt_meta)}};
    static const struct metric_table dns_table = METRIC_TABLE(INFO_DNS, dns_rows);
    struct server *s = arg;
    metrics_emit(sink, &table, &(struct info){.id = s->registry_id});
    metrics_emit(sink, &registry_metrics, s->registry);
    metrics_emit(sink, &dns_table, &(struct info){.txt_meta = "*"});
}

/* ── requests ── */

void server_login(struct server *s, const char *secret, const char *address)
{
    struct access_client *client = &s->protocol.client.access;
    printf("# from %s\n", address);
    if (s->admin_token != NULL) {
        printf("AUTH %s\n", secret);
        access_tokens_free(s->tokens);
        s->tokens = access_tokens_merge(s->admin_token, s->registry, FALLBACK_NOTHING);
    }
    s->secret = secret;
    s->http.server.tokens = s->tokens;
    s->protocol.server.tokens = s->tokens;
    client->is_local = strcmp(address, "127.0.0.1") == 0;
    CSTR_COPY(client->address, address);
    access_login(client, s->tokens, secret);
}

static void send_command(struct server *s, const char *command)
{
    printf("%s\n", command);
    char *line = xasprintf("%s\n", command);
    const char *reply = protocol_exchange(&s->protocol, line);
    free(line);
    must(reply[0] != '\0');
    if (reply[0] == '-')
        printf("# %.*s\n", (int)strcspn(reply, "\r"), reply);
    must(!s->protocol.is_closed);
}

static void send_http(struct server *s, const char *request)
{
    print_comment("HTTP", request);
    char *line = xstrdup(request);
    char *body = strchr(strchr(line, ' ') + 1, ' ');
    if (body != NULL)
        *body++ = '\0';
    int status = http_fetch_as(&s->http, s->secret, line, cstr_or_empty(body));
    free(line);
    if (status != 200)
        printf("# %d %.*s\n", status, (int)strcspn(s->http.text, "\n"), s->http.text);
    must(status >= 200);
}

void server_request(struct server *s, const char *request)
{
    if (s->interface == INTERFACE_PROTOCOL)
        send_command(s, request);
    else
        send_http(s, request);
}

void server_advance(struct server *s, uint64_t ms)
{
    if (s->interface == INTERFACE_HTTP) {
        http_advance(&s->http, ms);
        return;
    }
    protocol_advance(&s->protocol, ms);
    notify_tick(s->protocol.notify, s->time);
}

/* ── setup and teardown ── */

static void start_protocol(struct server *s)
{
    struct protocol_fixture *f = &s->protocol;
    protocol_fixture_init(f, NULL);
    s->shared_commands = (struct command_shared){.arg = s, .show = show_shared, .prepare = prepare_shared};
    f->server.shared_settings = &s->shared_commands;
    f->server.collect = collect_info;
    f->server.daemon = s;
    s->core = f->core;
    s->answer_db = f->answer_db;
    s->options = &f->options;
    s->time = &f->time;
}

static void start_http(struct server *s)
{
    struct http_fixture *f = &s->http;
    http_fixture_init(f, NULL);
    s->core = f->core;
    s->answer_db = f->answer_db;
    s->options = &f->options;
    s->time = &f->time;
}

struct server *server_new(enum interface interface, bool is_open, const char *directory)
{
    struct server *s = xcalloc(1, sizeof(*s));
    *s = (struct server){.store = {&store_both}, .directory = directory, .interface = interface};
    snprintf(s->registry_id, sizeof(s->registry_id), "%" PRIxPTR, (uintptr_t)s);
    if (interface == INTERFACE_PROTOCOL)
        start_protocol(s);
    else
        start_http(s);
    const struct core_deps *deps = core_deps(s->core);
    s->registry = deps->registry;
    s->publisher = deps->publisher;
    s->memory = deps->store;
    core_set_store(s->core, &store_both, &s->store);
    apply_config(s, "");
    if (!is_open)
        must(access_tokens_new(&(struct access_sources){.password = ADMIN_SECRET}, &s->admin_token, NULL) == 0);
    server_login(s, ADMIN_SECRET, "127.0.0.1");
    return s;
}

void server_free(struct server *s)
{
    if (s->interface == INTERFACE_PROTOCOL)
        protocol_fixture_fini(&s->protocol);
    else
        http_fixture_fini(&s->http);
    server_close_sqlite(s);
    access_tokens_free(s->tokens);
    access_tokens_free(s->admin_token);
    zones_unref(s->zones);
    config_free(s->config);
    buf_fini(&s->shared_text);
    free(s);
}
