/* Tests behaviour specific to the SQLite store: invalid database files, the state restored after a restart, and write
 * failures at run time. Behaviour common to all stores is tested in tests/conformance. */
#include "config.h" /* _GNU_SOURCE */

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <cmocka.h>
#include <sqlite3.h>

#include "base/buf.h"
#include "base/io/clock.h"
#include "model/registry/registry.h"
#include "model/spec/spec.h"
#include "control/store/io/sqlite.h"
#include "control/store/io/sqlite_copy.h"
#include "control/store/io/sqlite_writer.h"

#define POLLS_MAX 100000 /* Polls are 1 ms apart; the limit allows for a busy disk. */

struct fixture {
    struct store *store;
    char dir[64], path[128], other[128];
    uint64_t ticket;
};

static void wake(void *arg)
{
}

static int try_open(struct fixture *f, struct err *e)
{
    e->text[0] = '\0';
    return store_sqlite.open(f->path, wake, f, &f->store, e);
}

static void open_store(struct fixture *f)
{
    struct err e;
    if (try_open(f, &e) != 0)
        fail_msg("%s", e.text);
}

static void close_store(struct fixture *f)
{
    store_sqlite.close(f->store);
    f->store = NULL;
}

/* Asserts that opening fails with `code`, that the error contains the path and `word`, and that the file is
 * unchanged. */
static void assert_open_fails(struct fixture *f, int code, const char *word)
{
    struct err e;
    struct stat before = {0}, after = {0};
    (void)stat(f->path, &before);
    int rc = try_open(f, &e);
    if (rc != code || strstr(e.text, word) == NULL || strstr(e.text, f->path) == NULL || strstr(e.text, "***") != NULL)
        fail_msg("code %d, \"%s\"; expected %d with \"%s\"", rc, e.text, code, word);
    (void)stat(f->path, &after);
    assert_true(before.st_size == after.st_size && before.st_mtim.tv_nsec == after.st_mtim.tv_nsec);
    f->store = NULL;
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    strcpy(f->dir, "/tmp/rollcall-store-XXXXXX");
    assert_non_null(mkdtemp(f->dir));
    snprintf(f->path, sizeof(f->path), "%s/registry.db", f->dir);
    snprintf(f->other, sizeof(f->other), "%s/elsewhere", f->dir);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    static const char *const suffixes[] = {"", ".lock", "-wal", "-shm", "-journal", ".damaged"};
    store_sqlite.close(f->store);
    for (size_t i = 0; i < sizeof(suffixes) / sizeof(suffixes[0]); i++) {
        char path[160];
        snprintf(path, sizeof(path), "%s%s", f->path, suffixes[i]);
        unlink(path);
        snprintf(path, sizeof(path), "%s%s", f->other, suffixes[i]);
        unlink(path);
    }
    assert_int_equal(rmdir(f->dir), 0);
    free(f);
    return 0;
}

/* Runs SQL on the database through a separate connection, as an operator or another program would. */
static void sql(struct fixture *f, const char *text)
{
    sqlite3 *db;
    char *error = NULL;
    assert_int_equal(sqlite3_open(f->path, &db), SQLITE_OK);
    if (sqlite3_exec(db, text, NULL, NULL, &error) != SQLITE_OK)
        fail_msg("%s: %s", text, error);
    assert_int_equal(sqlite3_close(db), SQLITE_OK);
}

struct sealer {
    sqlite3 *db;
    struct sqlite_total totals[N_TOTALS];
};

static bool seal_row(const struct sqlite_row *row, bool is_intact, void *arg)
{
    struct sealer *s = arg;
    char text[128];
    uint64_t checksum = sqlite_row_checksum(row);
    snprintf(text, sizeof(text), "UPDATE %s SET checksum = %lld WHERE seq = %lld", sqlite_table_name(row->table),
             (long long)checksum, (long long)row->fields[COLUMN_SEQ].number);
    assert_int_equal(sqlite3_exec(s->db, text, NULL, NULL, NULL), SQLITE_OK);
    s->totals[sqlite_row_total(row)].n_rows++;
    s->totals[sqlite_row_total(row)].sum += checksum;
    return true;
}

/* Runs SQL, and then corrects the checksums and totals, as if a server had made the change. */
static void forge(struct fixture *f, const char *text)
{
    struct sealer s = {0};
    struct sqlite_writer writer;
    sql(f, text);
    sql(f, "DELETE FROM total");
    assert_int_equal(sqlite3_open(f->path, &s.db), SQLITE_OK);
    assert_int_equal(sqlite_writer_init(&writer, s.db), SQLITE_OK);
    assert_int_equal(sqlite_writer_begin(&writer), SQLITE_OK);
    for (enum sqlite_table table = 0; table < TABLE_TOTAL; table++)
        assert_int_equal(sqlite_table_scan(s.db, table, seal_row, &s), SQLITE_OK);
    memcpy(writer.changes, s.totals, sizeof(s.totals));
    assert_int_equal(sqlite_writer_commit(&writer, 1000), SQLITE_OK);
    sqlite_writer_fini(&writer);
    assert_int_equal(sqlite3_close(s.db), SQLITE_OK);
}

static struct instance_spec *make_spec(const char *id)
{
    static const struct spec_limits limits = {.tags = 1, .meta = 1, .ports = 1, .checks = 1, .meta_bytes = 100};
    static const char *const checks[] = {"ttl 15s"};
    struct spec_input in = {
        .id = id, .address = "10.0.0.1", .port = "80", .lease_ms = 30000, .checks = checks, .n_checks = 1};
    struct instance_spec *d;
    assert_int_equal(spec_new(&in, &limits, &d, NULL), 0);
    return d;
}

static void submit_put(struct fixture *f, const char *service, const char *id)
{
    struct instance_spec *d = make_spec(id);
    struct store_op op = {.ticket = ++f->ticket,
                          .kind = STORE_PUT,
                          .service = service,
                          .id = id,
                          .spec = d,
                          .state = STATE_PASSING,
                          .revision = UINT64_C(1) << 60};
    assert_int_equal(store_sqlite.submit(f->store, &op), 0);
    spec_unref(d);
}

/* Waits for the oldest pending operation. Returns true if it was committed. */
static bool wait_commit(struct fixture *f)
{
    struct store_update done;
    for (unsigned polls = 0; store_sqlite.poll(f->store, &done, 1) == 0; polls++) {
        assert_true(polls < POLLS_MAX);
        usleep(1000);
    }
    return done.kind == UPDATE_DONE;
}

static bool put(struct fixture *f, const char *service, const char *id)
{
    submit_put(f, service, id);
    return wait_commit(f);
}

struct loaded {
    unsigned n;
    uint64_t downtime_ms;
    char ids[64], services[64];
};

static int on_record(const struct store_record *rec, void *arg)
{
    struct loaded *s = arg;
    s->n++;
    s->downtime_ms = rec->downtime_ms;
    strcat(strcat(s->ids, rec->id), " ");
    strcat(strcat(s->services, rec->service), " ");
    return 0;
}

static struct loaded load(struct fixture *f)
{
    struct loaded s = {0};
    struct err e = {.text = ""};
    if (store_sqlite.load(f->store, on_record, &s, &e) != 0)
        fail_msg("%s", e.text);
    return s;
}

static void assert_load_fails(struct fixture *f, const char *word)
{
    struct loaded s = {0};
    struct err e = {.text = ""};
    open_store(f);
    int rc = store_sqlite.load(f->store, on_record, &s, &e);
    if (rc != ERR_FORMAT || strstr(e.text, word) == NULL)
        fail_msg("code %d, \"%s\"; expected \"%s\"", rc, e.text, word);
    close_store(f);
}

static void make_good_file(struct fixture *f)
{
    open_store(f);
    assert_true(put(f, "web", "a"));
    close_store(f);
}

/* ── invalid files ── */

static void test_invalid_path_is_rejected(void **state)
{
    struct fixture *f = *state;
    snprintf(f->path, sizeof(f->path), "%s/nosuch/registry.db", f->dir);
    assert_open_fails(f, ERR_IO, "the directory of");
    snprintf(f->path, sizeof(f->path), "%s", f->dir);
    assert_open_fails(f, ERR_IO, "cannot be opened; it must be a file");
    strcat(f->dir, ".lock"); /* Remove the lock file that was created next to the directory. */
    unlink(f->dir);
    f->dir[strlen(f->dir) - 5] = '\0';
}

static void write_file(struct fixture *f, const char *bytes, size_t len)
{
    FILE *file = fopen(f->path, "w");
    assert_non_null(file);
    assert_int_equal(fwrite(bytes, 1, len, file), len);
    fclose(file);
}

static void test_non_database_is_rejected(void **state)
{
    static const char text[] = "[server]\nworkers = 1\n# a configuration, and long enough to have a header of 100 "
                               "bytes if it were one ........\n";
    struct fixture *f = *state;
    write_file(f, text, sizeof(text) - 1);
    assert_open_fails(f, ERR_FORMAT, "not an SQLite database");
}

/* Instance metadata may be confidential. */
static void test_new_file_is_not_world_readable(void **state)
{
    struct fixture *f = *state;
    struct stat st;
    make_good_file(f);
    assert_int_equal(stat(f->path, &st), 0);
    assert_int_equal(st.st_mode & 07, 0);
}

static void test_empty_file_is_rejected(void **state)
{
    struct fixture *f = *state;
    write_file(f, "", 0);
    assert_open_fails(f, ERR_FORMAT, "damaged");
}

static void test_foreign_database_is_rejected(void **state)
{
    struct fixture *f = *state;
    sql(f, "CREATE TABLE mail (subject TEXT); INSERT INTO mail VALUES ('hello')");
    assert_open_fails(f, ERR_FORMAT, "another program");
    sql(f, "PRAGMA application_id = 7; DROP TABLE mail");
    assert_open_fails(f, ERR_FORMAT, "another program");
}

/* Returns the length of the file, whose bytes it copies to `out`. */
static size_t read_file(const char *path, char *out, size_t cap)
{
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    size_t len = fread(out, 1, cap, file);
    assert_true(len < cap);
    fclose(file);
    return len;
}

/* The version is changed in the WAL only, as by a server that crashed. A checkpoint would modify the file. */
static void test_other_schema_versions_are_rejected(void **state)
{
    static const int versions[] = {-1, 0, 1, 2, 3, 4, 5, 6, 99};
    static char before[1 << 17], after[1 << 17];
    struct fixture *f = *state;
    make_good_file(f);
    for (size_t i = 0; i < sizeof(versions) / sizeof(versions[0]); i++) {
        char text[80];
        sqlite3 *db;
        snprintf(text, sizeof(text), "PRAGMA user_version = %d", versions[i]);
        assert_int_equal(sqlite3_open(f->path, &db), SQLITE_OK);
        assert_int_equal(sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)NULL), SQLITE_OK);
        assert_int_equal(sqlite3_exec(db, text, NULL, NULL, NULL), SQLITE_OK);
        assert_int_equal(sqlite3_close(db), SQLITE_OK);

        size_t len = read_file(f->path, before, sizeof(before));
        snprintf(text, sizeof(text), "has schema version %d, but this rollcalld supports only version 7", versions[i]);
        assert_open_fails(f, ERR_FORMAT, text);
        assert_int_equal(read_file(f->path, after, sizeof(after)), len);
        assert_memory_equal(before, after, len);
    }
    sql(f, "PRAGMA user_version = 7");
    open_store(f);
    assert_int_equal(load(f).n, 1);
}

static off_t page_with(int fd, const char *text)
{
    char page[4096];
    for (off_t at = 0; pread(fd, page, sizeof(page), at) == sizeof(page); at += (off_t)sizeof(page))
        if (memmem(page, sizeof(page), text, strlen(text)) != NULL)
            return at;
    fail_msg("no page contains %s", text);
    return 0;
}

static void test_corruption_is_detected(void **state)
{
    struct fixture *f = *state;
    open_store(f);
    for (unsigned n = 0; n < 500; n++) {
        char id[16];
        snprintf(id, sizeof(id), "id-%u", n);
        submit_put(f, "web", id);
    }
    for (unsigned n = 0; n < 500; n++)
        assert_true(wait_commit(f));
    close_store(f);
    int fd = open(f->path, O_RDWR);
    char junk[4096];
    off_t page = page_with(fd, "webid-250"); /* The service and ID columns are adjacent on disk. */
    memset(junk, 0xa5, sizeof(junk));
    /* Corrupt the cell pointers, but leave the page header valid. */
    assert_int_equal(pwrite(fd, junk, 100, page + 8), 100);
    assert_open_fails(f, ERR_FORMAT, "damaged");
    assert_int_equal(pwrite(fd, junk, sizeof(junk), page), sizeof(junk)); /* Overwrite the whole page. */
    assert_open_fails(f, ERR_FORMAT, "damaged");
    close(fd);
}

static void test_truncation_is_detected(void **state)
{
    struct fixture *f = *state;
    make_good_file(f);
    assert_int_equal(truncate(f->path, 5000), 0);
    assert_open_fails(f, ERR_FORMAT, "damaged");
}

static void test_second_server_is_locked_out(void **state)
{
    struct fixture *f = *state, second = {0};
    char holder[32];
    struct err e;
    open_store(f);
    strcpy(second.path, f->path);
    snprintf(holder, sizeof(holder), "process %ld;", (long)getpid());
    assert_int_equal(try_open(&second, &e), ERR_UNAVAILABLE);
    assert_true(strstr(e.text, "in use by another server") != NULL && strstr(e.text, holder) != NULL);
    assert_true(put(f, "web", "a"));
    close_store(f);
    open_store(f);
}

/* The lock also applies when the database is opened through a symbolic link. */
static void test_lock_follows_symlinks(void **state)
{
    struct fixture *f = *state, second = {0};
    struct err e;
    assert_int_equal(symlink(f->path, f->other), 0); /* The link's target does not exist yet. */
    strcpy(second.path, f->other);
    open_store(&second);
    assert_int_equal(try_open(f, &e), ERR_UNAVAILABLE);
    close_store(&second);
    open_store(f);
    assert_int_equal(try_open(&second, &e), ERR_UNAVAILABLE);
    assert_non_null(strstr(e.text, "in use by another server"));
}

static void test_invalid_rows_are_rejected(void **state)
{
    static const struct {
        const char *sql, *word;
    } rows[] = {
        {"UPDATE instance SET address = '10.0.0'", "instance \"web/a\": invalid address \"10.0.0\": expected an IPv4 "
                                                   "address, an IPv6 address, both as v4,v6, or a host name"},
        {"UPDATE instance SET address = '10.0.0.1', port = 70000", "port \"70000\""},
        {"UPDATE instance SET port = 80, weight = 70000", "WEIGHT"},
        {"UPDATE instance SET weight = 1, state = 'fine'", "unknown state \"fine\""},
        {"UPDATE instance SET state = 'passing', lease_ms = -1", "lease_ms -1"},
        {"UPDATE instance SET lease_ms = 4294967296", "lease_ms 4294967296"},
        {"UPDATE instance SET lease_ms = 1000, attributes = 'tag'", "invalid attribute \"tag\""},
        {"UPDATE instance SET attributes = 'check nonsense'", "nonsense"},
        {"UPDATE instance SET attributes = 'check tcp://[1:2]'", "expected a host name"},
        {"UPDATE instance SET attributes = NULL, id = 'a b'", "\"a b\""},
        {"INSERT INTO setting VALUES (1, 'overrid/k', x'', 0)", "unknown kind"},
    };
    struct fixture *f = *state;
    make_good_file(f);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        forge(f, rows[i].sql);
        assert_load_fails(f, rows[i].word);
    }
}

static int reject_record(const struct store_record *rec, void *arg)
{
    return ERR_BADARG;
}

static void test_load_callback_can_reject_record(void **state)
{
    struct fixture *f = *state;
    struct err e = {.text = "old"};
    make_good_file(f);
    open_store(f);
    assert_int_equal(store_sqlite.load(f->store, reject_record, NULL, &e), ERR_FORMAT);
    assert_non_null(strstr(e.text, "from a newer release; run that release: instance \"web/a\": duplicate entry"));
}

/* ── state after a restart ── */

static void test_names_are_compared_normalized(void **state)
{
    struct fixture *f = *state;
    open_store(f);
    assert_true(put(f, "User_Service", "A-1") && put(f, "other", "b") && put(f, "user-service", "a-1"));
    struct loaded s = load(f);
    assert_string_equal(s.services, "user-service other ");
    assert_string_equal(s.ids, "a-1 b "); /* Replacing an instance preserves the registration order. */
    struct store_op op = {
        .ticket = ++f->ticket, .kind = STORE_DELETE, .service = "USER_SERVICE", .id = "A-1", .hold_ms = 60000};
    assert_int_equal(store_sqlite.submit(f->store, &op), 0);
    assert_true(wait_commit(f));
    assert_string_equal(load(f).services, "other USER_SERVICE ");
    assert_true(put(f, "user_service", "a-1")); /* Registering the instance removes its hold. */
    assert_string_equal(load(f).services, "other user_service ");
}

static void test_expired_holds_are_not_loaded(void **state)
{
    struct fixture *f = *state;
    make_good_file(f);
    forge(f, "INSERT INTO hold VALUES (1, 'web/old', 'web', 'old', 1000, 0), (2, 'web/new', 'web', 'new', "
             "9999999999999, 0)");
    open_store(f);
    assert_string_equal(load(f).ids, "a new ");
}

static int count_rows(struct fixture *f, const char *query)
{
    sqlite3 *db;
    sqlite3_stmt *row;
    assert_int_equal(sqlite3_open(f->path, &db), SQLITE_OK);
    assert_int_equal(sqlite3_prepare_v2(db, query, -1, &row, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_step(row), SQLITE_ROW);
    int n = sqlite3_column_int(row, 0);
    assert_int_equal(sqlite3_finalize(row), SQLITE_OK);
    assert_int_equal(sqlite3_close(db), SQLITE_OK);
    return n;
}

/* Expired holds must be purged, or every ID that never registers again would leave a row. The number that remain
 * depends on when the last purge ran. */
static void test_expired_holds_are_purged(void **state)
{
    struct fixture *f = *state;
    char id[16];
    open_store(f);
    for (unsigned n = 0; n < 3000; n++) {
        snprintf(id, sizeof(id), "id-%u", n);
        struct store_op op = {
            .ticket = ++f->ticket, .kind = STORE_DELETE, .service = "web", .id = id, .hold_ms = n == 7 ? 3600000 : 1};
        assert_int_equal(store_sqlite.submit(f->store, &op), 0);
    }
    for (unsigned n = 0; n < 3000; n++)
        assert_true(wait_commit(f));
    for (uint64_t then_ms = clock_wall_us() / 1000; clock_wall_us() / 1000 < then_ms + 2;)
        usleep(1000);
    close_store(f);
    assert_in_range(count_rows(f, "SELECT count(*) FROM hold"), 1, 2000);
    assert_int_equal(count_rows(f, "SELECT count(*) FROM hold WHERE id = 'id-7'"), 1);
}

static void test_downtime_is_measured(void **state)
{
    struct fixture *f = *state;
    char text[160];
    make_good_file(f);
    open_store(f);
    assert_true(load(f).downtime_ms < 60000);
    close_store(f);
    /* Within one boot, downtime is measured without the wall clock. */
    forge(f, "UPDATE server SET boot_ms = boot_ms - 100000");
    open_store(f);
    assert_in_range(load(f).downtime_ms, 100000, 160000);
    close_store(f);
    snprintf(text, sizeof(text), "UPDATE server SET boot_id = 'another', alive_ms = %llu",
             (unsigned long long)(clock_wall_us() / 1000 - 200000));
    forge(f, text);
    open_store(f);
    assert_in_range(load(f).downtime_ms, 200000, 260000);
    close_store(f);
    /* Simulate a reboot after which the wall clock was set back. */
    forge(f, "UPDATE server SET boot_id = 'another', alive_ms = 99999999999999");
    open_store(f);
    assert_true(load(f).downtime_ms == UINT64_MAX);
    close_store(f);
    forge(f, "DELETE FROM server");
    open_store(f);
    assert_true(load(f).downtime_ms == UINT64_MAX);
}

/* A start that fails to load the database does not reset the measured downtime. */
static void test_failed_start_does_not_reset_downtime(void **state)
{
    struct fixture *f = *state;
    make_good_file(f);
    forge(f, "UPDATE server SET boot_ms = boot_ms - 100000; UPDATE instance SET port = 70000");
    assert_load_fails(f, "port \"70000\"");
    forge(f, "UPDATE instance SET port = 80");
    open_store(f);
    assert_in_range(load(f).downtime_ms, 100000, 160000);
    close_store(f);
    open_store(f);
    assert_true(load(f).downtime_ms < 60000);
}

static void test_revisions_are_monotonic(void **state)
{
    struct fixture *f = *state;
    open_store(f);
    uint64_t first = store_sqlite.revision(f->store);
    assert_true(first > UINT64_C(1700000000000000)); /* A new database starts at the wall-clock time. */
    assert_true(put(f, "web", "a"));                 /* This write carries revision 2^60. */
    close_store(f);
    open_store(f);
    assert_true(store_sqlite.revision(f->store) > UINT64_C(1) << 60);
    /* This operation carries no revision. */
    struct store_op note = {.ticket = ++f->ticket, .kind = STORE_HEALTH, .service = "web", .id = "b"};
    assert_int_equal(store_sqlite.submit(f->store, &note), 0);
    assert_true(wait_commit(f));
    close_store(f);
    open_store(f);
    assert_true(store_sqlite.revision(f->store) > UINT64_C(1) << 60);
    close_store(f);
    forge(f, "UPDATE server SET revision = 5"); /* Simulate restoring an old backup. */
    open_store(f);
    assert_true(store_sqlite.revision(f->store) > first);
}

/* A server with a read-only store issues revisions that no heartbeat has reserved. */
static void test_revisions_advance_with_the_downtime(void **state)
{
    struct fixture *f = *state;
    make_good_file(f);
    forge(f, "UPDATE server SET revision = 1 << 60, boot_id = 'another', alive_ms = alive_ms - 5000");
    open_store(f);
    assert_true(store_sqlite.revision(f->store) >= (UINT64_C(1) << 60) + 5000000);
}

/* ── failures at run time ── */

/* A write of the state must not give a valid checksum to the other columns. */
static void test_write_does_not_hide_damage(void **state)
{
    struct fixture *f = *state;
    open_store(f);
    assert_true(put(f, "web", "a") && put(f, "web", "b"));
    sql(f, "UPDATE instance SET port = 81 WHERE id = 'a'");
    struct store_op op = {
        .ticket = ++f->ticket, .kind = STORE_STATE, .service = "web", .id = "a", .state = STATE_WARNING};
    assert_int_equal(store_sqlite.submit(f->store, &op), 0);
    assert_true(wait_commit(f));
    close_store(f);
    open_store(f);
    assert_string_equal(load(f).ids, "b ");
}

static void test_writes_fail_while_file_is_moved(void **state)
{
    struct fixture *f = *state;
    struct store_status status;
    open_store(f);
    assert_true(put(f, "web", "a"));
    assert_int_equal(rename(f->path, f->other), 0);
    assert_false(put(f, "web", "b"));
    store_sqlite.status(f->store, &status);
    assert_true(strstr(status.error, "moved or removed") != NULL && status.writes == 1 && status.waiting == 0);
    assert_int_equal(rename(f->other, f->path), 0);
    assert_true(put(f, "web", "c"));
    store_sqlite.status(f->store, &status);
    assert_string_equal(status.error, "");
    close_store(f);
    open_store(f);
    assert_string_equal(load(f).ids, "a c ");
}

/* A group commit is atomic, and its failure does not affect the next group. */
static void test_failed_write_aborts_its_group(void **state)
{
    struct fixture *f = *state;
    make_good_file(f);
    sql(f, "CREATE TRIGGER no BEFORE INSERT ON instance WHEN new.id = 'bad' BEGIN SELECT raise(ABORT, 'not this one'); "
           "END");
    open_store(f);
    submit_put(f, "web", "b");
    submit_put(f, "web", "bad");
    submit_put(f, "web", "c");
    assert_false(wait_commit(f) || wait_commit(f) || wait_commit(f));
    assert_true(put(f, "web", "d"));
    assert_string_equal(load(f).ids, "a d ");
}

/* Counts the key-value rows in the database file, through a separate connection. */
static int count_values(const struct fixture *f)
{
    sqlite3 *db;
    sqlite3_stmt *row;
    assert_int_equal(sqlite3_open(f->path, &db), SQLITE_OK);
    assert_int_equal(sqlite3_prepare_v2(db, "SELECT count(*) FROM kv", -1, &row, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_step(row), SQLITE_ROW);
    int n = sqlite3_column_int(row, 0);
    sqlite3_finalize(row);
    sqlite3_close(db);
    return n;
}

/* If its transaction fails, a key-value write is retried automatically with the next transaction. */
static void test_kv_write_is_retried_after_failure(void **state)
{
    struct fixture *f = *state;
    make_good_file(f);
    sql(f, "CREATE TRIGGER no BEFORE INSERT ON instance WHEN new.id = 'bad' BEGIN SELECT raise(ABORT, 'not this one'); "
           "END");
    open_store(f);
    assert_int_equal(store_sqlite.kv_put(f->store, "mail", "x", 1), 0);
    submit_put(f, "web", "bad");
    assert_false(wait_commit(f));
    assert_true(put(f, "web", "b"));
    assert_int_equal(count_values(f), 1);
}

/* Another program holds the write lock for longer than the store's busy timeout. */
static void test_locked_by_another_program(void **state)
{
    struct fixture *f = *state;
    struct store_status status;
    sqlite3 *db;
    open_store(f);
    assert_int_equal(sqlite3_open(f->path, &db), SQLITE_OK);
    assert_int_equal(sqlite3_exec(db, "BEGIN IMMEDIATE", NULL, NULL, NULL), SQLITE_OK);
    submit_put(f, "web", "a");
    submit_put(f, "web", "b");
    assert_false(wait_commit(f) || wait_commit(f));
    store_sqlite.status(f->store, &status);
    assert_non_null(strstr(status.error, "locked"));
    assert_int_equal(sqlite3_exec(db, "COMMIT", NULL, NULL, NULL), SQLITE_OK);
    sqlite3_close(db);
    assert_true(put(f, "web", "c"));
    assert_string_equal(load(f).ids, "c ");
}

static void test_pending_writes_share_one_commit(void **state)
{
    struct fixture *f = *state;
    struct store_status status;
    open_store(f);
    for (char id[] = "a"; id[0] < 'k'; id[0]++)
        submit_put(f, "web", id);
    for (unsigned n = 0; n < 10; n++)
        assert_true(wait_commit(f));
    store_sqlite.status(f->store, &status);
    assert_int_equal(status.commits, 1);
    assert_int_equal(status.writes, 10);
}

/* ── copies ── */

/* Appends "KEY=VALUE " or "SERVICE/ID " to the buffer `arg`. */
static int list_record(const struct store_record *rec, void *arg)
{
    if (rec->setting != NULL)
        buf_printf(arg, "%s=%.*s ", rec->setting->key, (int)rec->setting->len, rec->setting->value);
    else
        buf_printf(arg, "%s/%s ", rec->service, rec->id);
    return 0;
}

static void assert_copy_is_refused(struct sqlite_copy copy, int code, const char *word)
{
    struct err e = {0};
    assert_int_equal(sqlite_copy_read(&copy, 3600000, reject_record, NULL, &e), code);
    assert_non_null(strstr(e.text, word));
}

static void test_copy_has_instances_and_settings(void **state)
{
    struct fixture *f = *state;
    struct registry_setting old = {SETTING_OVERRIDE, "a", "old", 3}, new = {SETTING_OVERRIDE, "a", "new", 3};
    struct registry_setting empty = {SETTING_OVERRIDE, "b", "", 0};
    const struct sqlite_copy_row rows[] = {{.service = "web", .spec = make_spec("x"), .state = STATE_PASSING},
                                           {.setting = &old},
                                           {.setting = &empty},
                                           {.setting = &new}};
    struct sqlite_copy written = {.path = f->path, .source = 7, .wall_ms = clock_wall_us() / 1000, .revision = 9};
    buf_puts(&written.nodes, "a\nb\n");
    assert_copy_is_refused(written, ERR_IO, "No such file");
    assert_int_equal(sqlite_copy_write(&written, rows, 4, NULL), 0);

    struct sqlite_copy read = {.path = f->path, .source = 7};
    struct buf listed = {0};
    assert_int_equal(sqlite_copy_read(&read, 3600000, list_record, &listed, NULL), 0);
    assert_string_equal(buf_cstr(&listed), "a=new b= web/x ");
    assert_true(read.wall_ms == written.wall_ms && read.revision == 9);
    assert_string_equal(buf_cstr(&read.nodes), "a\nb\n");
    buf_fini(&read.nodes);
    buf_fini(&listed);

    assert_copy_is_refused((struct sqlite_copy){.path = f->path, .source = 8}, ERR_FORMAT, "another cluster");
    for (int64_t hours = -2; hours <= 2; hours += 4) {
        written.wall_ms = read.wall_ms + (uint64_t)(hours * 3600000);
        assert_int_equal(sqlite_copy_write(&written, rows, 4, NULL), 0);
        assert_copy_is_refused(written, ERR_LIMIT, "too old, or the clock is wrong");
    }
    sql(f, "PRAGMA user_version = 5");
    assert_copy_is_refused(written, ERR_FORMAT, "schema version 5");
    spec_unref(rows[0].spec);
    buf_fini(&written.nodes);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(test_invalid_path_is_rejected),
        TEST(test_non_database_is_rejected),
        TEST(test_new_file_is_not_world_readable),
        TEST(test_empty_file_is_rejected),
        TEST(test_foreign_database_is_rejected),
        TEST(test_other_schema_versions_are_rejected),
        TEST(test_copy_has_instances_and_settings),
        TEST(test_corruption_is_detected),
        TEST(test_truncation_is_detected),
        TEST(test_second_server_is_locked_out),
        TEST(test_lock_follows_symlinks),
        TEST(test_invalid_rows_are_rejected),
        TEST(test_load_callback_can_reject_record),
        TEST(test_names_are_compared_normalized),
        TEST(test_expired_holds_are_not_loaded),
        TEST(test_expired_holds_are_purged),
        TEST(test_downtime_is_measured),
        TEST(test_failed_start_does_not_reset_downtime),
        TEST(test_revisions_are_monotonic),
        TEST(test_revisions_advance_with_the_downtime),
        TEST(test_write_does_not_hide_damage),
        TEST(test_writes_fail_while_file_is_moved),
        TEST(test_failed_write_aborts_its_group),
        TEST(test_kv_write_is_retried_after_failure),
        TEST(test_locked_by_another_program),
        TEST(test_pending_writes_share_one_commit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
