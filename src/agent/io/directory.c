/* Loads the agent's directory of service files, and follows its changes.
 *
 * Every scan reads all files, parses those that have changed, and hands the last valid contents of each to the
 * inventory. A problem with a file is logged when it appears or changes.
 *
 * A file that the server on this host loads too is left to it. Files are compared by their inodes, so paths and links
 * do not matter. The server runs no commands, so a file that has any is always the agent's.
 *
 * Registering the server's files in advance would close the short gap of a takeover, but would double the instances and
 * their share of the traffic. */
#include "agent/io/directory.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/io/trust.h"
#include "base/list.h"
#include "base/log.h"
#include "base/map.h"
#include "base/xalloc.h"
#include "control/health/io/port_check.h"
#include "control/servicefile/io/copies.h"
#include "control/servicefile/merge.h"

struct agent_file {
    struct map_node node;        /* in directory->files */
    struct service_file content; /* the last valid contents */
    struct service_file refused; /* newer contents that are valid but for their commands, or empty */
    uint64_t text_hash;          /* of the text from which `content` was parsed */
    uint64_t problem_hash;       /* of the error that was last logged, or 0 */
    bool has_content;
    /* Set by the current scan. */
    bool is_present;
    bool is_read_by_server;
    struct err load_error; /* Its code is 0 if the file is valid. */
    char name[];
};

struct file_id {
    dev_t device;
    ino_t inode;
};

struct directory {
    struct directory_options options;
    struct service_copies copies;
    struct source *source;
    struct services_watch *watch;
    struct map files;
    struct buf found;    /* of pointers to the `content` of the files that the current scan has found, in name order */
    struct buf refusals; /* of pointers to those of them that the server reads and that have `refused` contents */
    struct agent_facts facts;
    struct buf server_files; /* of struct file_id: what the server loads */
    size_t n_left;           /* files that the last scan has left to the server */
    bool is_same_dir;        /* The server loads this very directory. */
    uint64_t problem_hash;   /* like that of a file */
    bool has_invalid_file;   /* among those that the last scan has not left to the server */
};

/* Logs an error unless *problem_hash shows that it was the last one. */
static void report(uint64_t *problem_hash, const char *reason, const char *impact)
{
    uint64_t hash = hash_text(reason, 0);
    if (hash != *problem_hash)
        log_event(LOG_LEVEL_ERROR, "service_file", "reason", reason, "impact", impact, NULL);
    *problem_hash = hash;
}

static bool join_path(const char *dir, const char *name, char out[PATH_MAX])
{
    return snprintf(out, PATH_MAX, "%s/%s", dir, name) < PATH_MAX;
}

/* ── the files of the server ── */

static int add_server_file(void *arg, const struct services_file *f)
{
    struct directory *d = arg;
    const struct file_id id = {f->stat.st_dev, f->stat.st_ino};
    buf_append(&d->server_files, &id, sizeof(id));
    return 0;
}

static bool is_server_dir(const struct directory *d, const char *path)
{
    char id[SERVICES_DIR_ID_SIZE];
    return d->facts.server_dir_id[0] != '\0' && strcmp(services_dir_id(path, id), d->facts.server_dir_id) == 0;
}

static void find_server_files(struct directory *d)
{
    struct err e;
    buf_reset(&d->server_files);
    d->is_same_dir = is_server_dir(d, d->options.path);
    if (d->is_same_dir || !is_server_dir(d, d->facts.server_dir))
        return;
    if (services_dir_read(d->facts.server_dir, add_server_file, d, &e) != 0)
        buf_reset(&d->server_files); /* A second registration does less harm than none. */
}

static bool is_read_by_server(const struct directory *d, const struct stat *st)
{
    const struct file_id *ids = (const void *)d->server_files.data;
    for (size_t i = 0; i < d->server_files.len / sizeof(*ids); i++)
        if (ids[i].device == st->st_dev && ids[i].inode == st->st_ino)
            return true;
    return d->is_same_dir;
}

/* ── one file ── */

static struct agent_file *find_file(const struct directory *d, const char *name)
{
    MAP_FOR_EACH_HASH (struct agent_file, file, &d->files, node, hash_text(name, 0))
        if (strcmp(file->name, name) == 0)
            return file;
    return NULL;
}

/* Returns the record of a file, which is created if necessary. */
static struct agent_file *get_file(struct directory *d, const char *name)
{
    struct agent_file *file = find_file(d, name);
    if (file != NULL)
        return file;
    file = xcalloc(1, sizeof(*file) + strlen(name) + 1);
    strcpy(file->name, name);
    map_insert(&d->files, &file->node, hash_text(name, 0));
    return file;
}

static void free_file(struct directory *d, struct agent_file *file)
{
    map_remove(&d->files, &file->node);
    service_file_fini(&file->content);
    service_file_fini(&file->refused);
    free(file);
}

/* Returns ERR_BADARG if a file of `dir` has commands that must not run. */
static int verify_commands(const struct directory *d, const char *dir, const struct services_file *f,
                           const struct service_file *content, struct err *e)
{
    char path[PATH_MAX] = "";
    struct err cause;
    if (!content->parts.has_commands)
        return 0;
    if (d->options.script_refusal != NULL)
        return err_set(e, ERR_BADARG, "%.64s: cannot run script checks: %s", f->name, d->options.script_refusal);
    join_path(dir, f->name, path);
    if (trust_verify(path, &f->stat, &cause) != 0)
        return err_set(e, ERR_BADARG, "%.64s: script checks must come from a file that only root can change, but %s",
                       f->name, cause.text);
    return 0;
}

static int verify_port_options(const char *name, const struct service_file *content, struct err *e)
{
    struct err cause;
    for (size_t i = 0; i < content->n; i++)
        if (port_check_verify_option(spec_meta(content->items[i].spec, PORT_CHECK_KEY), &cause) != 0)
            return err_set(e, ERR_BADARG, "%.64s: %s", name, cause.text);
    return 0;
}

static struct service_file_options options_for(const struct directory *d, const char *name)
{
    return (struct service_file_options){.label = name,
                                         .limits = &spec_default_limits,
                                         .address = SOURCE_HOST_ADDRESS,
                                         .host_name = d->options.host_name,
                                         .is_in_directory = true,
                                         .states_ids = true,
                                         .allows_commands = true,
                                         .keeps_parts = true};
}

static void set_refused(struct agent_file *file, struct service_file content)
{
    service_file_fini(&file->refused);
    file->refused = content;
}

/* Returns whether `dir` has a file with this name, but with the extension .json. */
static bool has_json_version(const char *dir, const char *name)
{
    char path[PATH_MAX];
    int stem_len = (int)(strrchr(name, '.') - name);
    int len = snprintf(path, sizeof(path), "%s/%.*s.json", dir, stem_len, name);
    return len < PATH_MAX && access(path, F_OK) == 0;
}

/* Makes a file of `dir` the last valid contents, unless it is invalid. Returns 0 or the error. */
static int load(struct directory *d, struct agent_file *file, const char *dir, const struct services_file *f,
                struct err *e)
{
    struct service_file_options o = options_for(d, f->name);
    o.rejects_hcl = d->options.is_dry_run && !has_json_version(dir, f->name);
    struct service_file content;
    struct buf warnings = {0};

    if (f->text == NULL) {
        *e = f->error;
        return e->code;
    }

    uint64_t hash = hash_bytes(f->text, f->len, 0);
    if (file->has_content && hash == file->text_hash) {
        set_refused(file, (struct service_file){.n = 0});
        return verify_commands(d, dir, f, &file->content, e);
    }

    int rc = service_file_parse(f->text, f->len, &o, &content, &warnings, e);
    if (rc == ERR_NOMEM) /* from jansson; the file must not count as invalid */
        exit_out_of_memory();
    if (rc == 0)
        rc = verify_port_options(f->name, &content, e);
    bool is_parsed = rc == 0;
    if (is_parsed)
        rc = verify_commands(d, dir, f, &content, e);
    if (rc == 0) {
        set_refused(file, (struct service_file){.n = 0});
        services_log_warnings(&warnings);
        if (d->options.is_dry_run && content.parts.has_commands)
            log_event(LOG_LEVEL_INFO, "script_user", "file", f->name, "user", d->options.script_user, "advice",
                      "try the file's scripts as this user; [agent] script_user selects another", NULL);
        service_file_fini(&file->content);
        file->content = content;
        file->text_hash = hash;
        file->has_content = true;
        service_copies_save(&d->copies, f);
    } else if (is_parsed) {
        set_refused(file, content);
    } else {
        services_file_conceal(f, e);
        service_file_fini(&content);
    }

    buf_fini(&warnings);
    return rc;
}

/* Hands the last valid contents of a file to the inventory. */
static int put(struct directory *d, const struct agent_file *file, struct err *e)
{
    char origin[sizeof("file ") + NAME_MAX];
    struct err cause;
    struct source_instance *instances = xcalloc(file->content.n, sizeof(*instances));
    snprintf(origin, sizeof(origin), "file %s", file->name);
    for (size_t i = 0; i < file->content.n; i++) {
        const struct service_file_item *item = &file->content.items[i];
        instances[i] = (struct source_instance){
            .service = item->service, .spec = item->spec, .origin = origin, .file = &file->content};
    }
    int rc = source_put(d->source, file->name, instances, file->content.n, &cause);
    free(instances);
    if (rc != 0)
        return err_set(e, rc, "%.64s: %s", file->name, cause.text);
    return 0;
}

/* Called for each file of the directory. */
static int on_file(void *arg, const struct services_file *f)
{
    struct directory *d = arg;
    struct agent_file *file = get_file(d, f->name);
    struct service_file *content = &file->content;
    file->is_present = true;
    file->is_read_by_server = is_read_by_server(d, &f->stat);
    file->load_error.code = load(d, file, d->options.path, f, &file->load_error);
    buf_append(&d->found, &content, sizeof(struct service_file *));
    if (file->is_read_by_server && file->refused.commands != NULL)
        buf_append(&d->refusals, &file, sizeof(struct agent_file *));
    return 0;
}

/* The server also drops a file for commands that the agent has refused, whether they are in it or in another file. */
static bool is_left_to_server(const struct directory *d, const struct agent_file *file)
{
    struct agent_file *const *refusals = (const void *)d->refusals.data;
    if (!file->is_read_by_server || file->content.commands != NULL)
        return false;
    for (size_t i = 0; i < d->refusals.len / sizeof(struct agent_file *); i++)
        if (refusals[i] == file || service_file_has_check_for(&refusals[i]->refused, &file->content))
            return false;
    return true;
}

/* Returns ERR_BADARG if the file has a check that the server lacks, for a service that is left to the server. */
static int verify_checks_apply(const struct directory *d, const struct agent_file *file, struct err *e)
{
    if (file->is_read_by_server || file->content.parts.loose_checks == NULL)
        return 0;
    MAP_FOR_EACH (struct agent_file, other, &d->files, node)
        if (other->is_present && is_left_to_server(d, other) &&
            service_file_has_check_for(&file->content, &other->content))
            return err_set(e, ERR_BADARG, "%.64s: the server loads %.64s, but not this file, which has a check for it",
                           file->name, other->name);
    return 0;
}

/* Registers a file or leaves it to the server, and reports its problem. */
static void apply(struct directory *d, struct agent_file *file)
{
    struct err e;
    int rc = 0;
    bool is_left = is_left_to_server(d, file);
    if (is_left) {
        source_remove(d->source, file->name);
        d->n_left++;
    } else {
        rc = put(d, file, &e);
    }

    if (rc != 0)
        report(&file->problem_hash, e.text,
               rc == ERR_BLOCKED ? "the rest of the file is applied" : "the file is not applied");
    else if (file->load_error.code != 0 && file->has_content)
        report(&file->problem_hash, file->load_error.text, "the file's last valid contents remain in effect");
    else if (file->load_error.code != 0)
        report(&file->problem_hash, file->load_error.text, "the file is ignored");
    else if (verify_checks_apply(d, file, &e) != 0)
        report(&file->problem_hash, e.text, "the service is served without this check");
    else
        file->problem_hash = 0;
    d->has_invalid_file |= file->problem_hash != 0 && !is_left;
}

/* Called at startup for each saved copy. It stays in effect if the scan that follows finds the file invalid. */
static int on_copy(void *arg, const struct services_file *f)
{
    struct directory *d = arg;
    struct err e;
    if (load(d, get_file(d, f->name), d->copies.path, f, &e) != 0)
        service_copies_remove(&d->copies, f->name);
    return 0;
}

/* ── the directory ── */

static void log_sharing(const struct directory *d, size_t n_left_before)
{
    if (d->n_left > 0 && n_left_before == 0)
        log_event(LOG_LEVEL_INFO, "files_left_to_server", "path", d->options.path, "files", LOG_NUM(d->n_left),
                  "reason", "the server on this host loads these files itself", NULL);
    if (d->n_left == 0 && n_left_before > 0)
        log_event(LOG_LEVEL_INFO, "files_taken_over", "path", d->options.path, "reason",
                  "the server no longer loads any of these files", NULL);
}

static void on_merged(void *arg, struct service_file *file, const struct err *e)
{
    if (e != NULL && e->code == ERR_NOMEM) /* from jansson; the instances must not go without their checks */
        exit_out_of_memory();
    if (e != NULL)
        log_event(LOG_LEVEL_ERROR, "service_file", "reason", e->text, "impact",
                  "the checks that other files have for this file are not applied", NULL);
}

/* Merges and applies the files that the scan has found. */
static void apply_all(struct directory *d)
{
    const struct service_file_options o = options_for(d, NULL);
    struct service_file *const *found = (const void *)d->found.data;
    size_t n = d->found.len / sizeof(struct service_file *);
    struct buf warnings = {0};
    service_files_merge(found, n, &o, &(struct merge_sink){.warnings = &warnings, .changed = on_merged});
    services_log_warnings(&warnings);
    buf_fini(&warnings);
    d->n_left = 0;
    d->has_invalid_file = false;
    source_begin_listing(d->source);
    for (size_t i = 0; i < n; i++)
        apply(d, CONTAINER_OF(found[i], struct agent_file, content));
    source_end_listing(d->source);
}

static void scan(void *self)
{
    struct directory *d = self;
    struct err e;
    size_t n_left_before = d->n_left;

    services_watch_set(d->watch, d->options.path);
    find_server_files(d);

    MAP_FOR_EACH (struct agent_file, file, &d->files, node)
        file->is_present = false;
    buf_reset(&d->found);
    buf_reset(&d->refusals);
    int rc = services_dir_read(d->options.path, on_file, d, &e);
    if (rc != 0 && rc != ERR_NOTFOUND) {
        report(&d->problem_hash, e.text, "no service file is added, changed or removed");
        services_watch_retry(d->watch);
        return;
    }

    apply_all(d);
    d->problem_hash = 0;

    MAP_FOR_EACH_SAFE (struct agent_file, file, &d->files, node) {
        if (file->is_present)
            continue;
        service_copies_remove(&d->copies, file->name);
        free_file(d, file);
    }

    log_sharing(d, n_left_before);
}

void directory_set_facts(struct directory *d, const struct agent_facts *facts)
{
    d->facts = *facts;
    scan(d);
}

void directory_reload(struct directory *d)
{
    MAP_FOR_EACH (struct agent_file, file, &d->files, node)
        file->problem_hash = 0;
    d->problem_hash = 0;
    scan(d);
}

bool directory_has_failed(const struct directory *d)
{
    return d->problem_hash != 0;
}

bool directory_has_invalid_file(const struct directory *d)
{
    return d->has_invalid_file || directory_has_failed(d);
}

bool directory_is_shared(const struct directory *d)
{
    return d->n_left > 0;
}

struct directory *directory_start(struct ev_loop *loop, struct inventory *inventory, const struct directory_options *o)
{
    struct directory *d = xcalloc(1, sizeof(*d));
    d->options = *o;
    d->source = inventory_add_source(inventory);
    d->watch = services_watch_new(loop, &(struct services_watch_callbacks){.arg = d, .changed = scan});
    service_copies_init(&d->copies, o->state_path);
    service_copies_read(&d->copies, NULL, on_copy, d);
    scan(d);
    return d;
}

void directory_free(struct directory *d)
{
    if (d == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct agent_file, file, &d->files, node)
        free_file(d, file);
    map_fini(&d->files);
    buf_fini(&d->found);
    buf_fini(&d->refusals);
    buf_fini(&d->server_files);
    services_watch_free(d->watch);
    service_copies_fini(&d->copies);
    free(d);
}
