/* Every export succeeds and has the bystander, and its readers accept it. */
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "base/io/file.h"
#include "base/must.h"
#include "cli/cli.h"
#include "control/servicefile/file.h"
#include "control/sync/export.h"
#include "tests/fuzz/journey/journey.h"

#define REPLACEMENT_CHARACTER "\xef\xbf\xbd" /* U+FFFD, for a byte that is not UTF-8 */

/* ── rollcall export ── */

static int read_services(const char *text, struct err *e)
{
    const struct service_file_options options = {
        .label = "export", .limits = &spec_default_limits, .allows_leases = true};
    struct service_file file;
    if (strstr(text, REPLACEMENT_CHARACTER) != NULL) /* The export has warned, and the text may now be too long. */
        return 0;
    int rc = service_file_parse(text, strlen(text), &options, &file, NULL, e);
    service_file_fini(&file);
    return rc;
}

static int read_zone(const char *text, struct err *e)
{
    const struct zone_source source = {.text = text, .len = strlen(text), .file_name = "export"};
    struct dns_name apex;
    struct zone *zone = NULL;
    must(dns_name_parse("service.local", &apex, NULL) == 0);
    int rc = zone_parse(&source, &apex, 5, &zone, e);
    zone_free(zone);
    return rc;
}

static int read_json(const char *text, struct err *e)
{
    json_error_t error;
    json_t *json = json_loads(text, JSON_REJECT_DUPLICATES, &error);
    if (json == NULL)
        return err_set(e, ERR_FORMAT, "%s", error.text);
    json_decref(json);
    return 0;
}

struct export_format {
    const char *name;
    int (*read)(const char *text, struct err *e); /* NULL if only another program can read it */
};

static const struct export_format formats[] = {
    {"services", read_services}, {"zone", read_zone}, {"prometheus", read_json}, {"hosts", NULL},
    {"haproxy", NULL},           {"nginx", NULL},
};

static void check_format(struct server *s, const struct export_format *format)
{
    char path[PATH_MAX];
    server_path(s, format->name, path);
    must(client_run(s, (const char *const[]){"export", "--format", format->name, "--output", path, NULL}) == CLI_OK);

    struct buf text = {0};
    struct err e;
    must(file_read(path, &text) == 0);
    must(strstr(buf_cstr(&text), BYSTANDER_ADDRESS) != NULL);
    bool is_readable = format->read == NULL || format->read(buf_cstr(&text), &e) == 0;
    if (!is_readable) {
        print_comment(format->name, buf_cstr(&text));
        print_comment("unreadable", e.text);
    }
    must(is_readable);
    buf_fini(&text);
}

/* ── [etcd] export ── */

/* An import skips the exported key. Without the marker, it finds the same endpoint, if it accepts the names. */
static void check_etcd_key(const struct instance *i, enum config_import_form form)
{
    const struct import_source target = {.form = form, .prefix = "/s/", .prefix_len = strlen("/s/")};
    char key[EXPORT_KEY_MAX + 1] = "";
    struct buf value = {0};
    size_t key_len = export_key(&target, i->service, i->spec->id, key);
    export_value(&target, i->spec, instance_weight(i), instance_priority(i), 5, true, &value);
    const struct etcd_kv kv = {.key = key, .key_len = key_len, .value = buf_cstr(&value), .value_len = value.len};

    struct import_instance imported;
    struct err e;
    must(form == IMPORT_PLAIN || read_json(kv.value, &e) == 0);
    must(import_read(&target, &kv, &imported, &e) == ERR_NOTFOUND);
    strstr(key, EXPORT_MARKER)[0] = 'x';
    if (import_read(&target, &kv, &imported, &e) == 0) {
        must(import_is_same_endpoint(imported.spec, i->spec));
        spec_unref(imported.spec);
    }
    buf_fini(&value);
}

void exports_check(struct server *s)
{
    for (size_t k = 0; k < ARRAY_LEN(formats); k++)
        check_format(s, &formats[k]);
    for (const struct service *v = registry_each(s->registry, NULL); v != NULL; v = registry_each(s->registry, v)) {
        LIST_FOR_EACH (const struct instance, i, &v->ordered, link) {
            check_etcd_key(i, IMPORT_SKYDNS);
            check_etcd_key(i, IMPORT_ENDPOINTS);
            check_etcd_key(i, IMPORT_PLAIN);
        }
    }
}
