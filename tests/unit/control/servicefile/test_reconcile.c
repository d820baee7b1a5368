/* Tests how changes to service files add and remove static instances. A fake sink logs the operations and can reject
 * one service. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "control/servicefile/reconcile.h"

static const struct spec_limits limits = {.tags = 4, .meta = 4, .ports = 4, .checks = 4, .meta_bytes = 100};

struct fixture {
    struct static_set *p;
    struct buf out;
    char rejected[64];    /* The sink rejects instances of this service. */
    char unblocker[64];   /* Adding an instance of this service ends the rejection. */
    const char *names[8]; /* Names of the files that still exist, for static_set_prune(). */
    unsigned n_steps;     /* Steps of the latest apply(). */
};

static int on_add(void *arg, const struct service_file_item *item, const char *file, struct err *e)
{
    struct fixture *f = arg;
    if (strcmp(item->service, f->rejected) == 0)
        return err_set(e, ERR_BADARG, "cannot be");
    if (strcmp(item->service, f->unblocker) == 0)
        f->rejected[0] = '\0';
    buf_printf(&f->out, "+%s/%s:%u(%s) ", item->service, item->spec->id, item->spec->port, file);
    return 0;
}

static void on_remove(void *arg, const char *service, const char *id)
{
    struct fixture *f = arg;
    buf_printf(&f->out, "-%s/%s ", service, id);
}

static void on_report(void *arg, const char *text)
{
    buf_printf(&((struct fixture *)arg)->out, "!%s ", text);
}

static bool file_exists(void *arg, const char *name)
{
    struct fixture *f = arg;
    for (size_t i = 0; i < sizeof(f->names) / sizeof(f->names[0]) && f->names[i] != NULL; i++)
        if (strcmp(f->names[i], name) == 0)
            return true;
    return false;
}

static void on_file_removed(void *arg, const char *name)
{
    buf_printf(&((struct fixture *)arg)->out, "gone:%s ", name);
}

/* Sets the contents of file `name`. `items` lists its instances, as in "web/a:80 web/b:81". */
static void put(struct fixture *f, const char *name, const char *items)
{
    struct buf text;
    struct service_file content;
    struct err e;
    char service[32], id[32];
    unsigned port;
    int len;
    const struct service_file_options o = {.label = name, .limits = &limits};
    buf_init(&text, 0);
    buf_puts(&text, "{\"services\": [");
    for (const char *at = items; sscanf(at, " %31[^/]/%31[^:]:%u%n", service, id, &port, &len) == 3; at += len)
        buf_printf(&text, "%s{\"name\": \"%s\", \"id\": \"%s\", \"address\": \"10.0.0.1\", \"port\": %u}\n",
                   at == items ? "" : ",", service, id, port);
    buf_puts(&text, "]}");
    int rc = service_file_parse(buf_cstr(&text), text.len, &o, &content, NULL, &e);
    assert_int_equal(rc, 0);
    buf_fini(&text);
    static_set_put(f->p, name, 1, &content);
}

static void apply(struct fixture *f)
{
    const struct static_sink sink = {.arg = f, .add = on_add, .remove = on_remove, .report = on_report};
    static_set_plan(f->p, &sink);
    for (f->n_steps = 1; static_set_step(f->p, &sink);)
        f->n_steps++;
    static_set_finish(f->p);
}

static void expect(struct fixture *f, const char *expected)
{
    apply(f);
    assert_string_equal(buf_cstr(&f->out), expected);
    buf_reset(&f->out);
}

static void expect_counts(const struct fixture *f, unsigned files, unsigned bad, unsigned instances)
{
    struct static_counts n;
    static_set_counts(f->p, &n);
    assert_int_equal(n.files, files);
    assert_int_equal(n.files_bad, bad);
    assert_int_equal(n.instances, instances);
}

static void drop(struct fixture *f)
{
    static_set_prune(f->p, file_exists, on_file_removed, f);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    buf_init(&f->out, 0);
    f->p = static_set_new();
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    static_set_free(f->p);
    buf_fini(&f->out);
    free(f);
    return 0;
}

static void only_differences_are_applied(void **state)
{
    struct fixture *f = *state;
    put(f, "w.json", "web/a:80 web/b:80");
    expect(f, "+web/a:80(w.json) +web/b:80(w.json) ");
    expect(f, "");
    put(f, "w.json", "web/b:81 web/c:80 Web/D:80");
    expect(f, "-web/a +web/b:81(w.json) +web/c:80(w.json) +Web/D:80(w.json) ");
    expect_counts(f, 1, 0, 3);
    put(f, "w.json", "web/c:80 WEB/D:80");
    expect(f, "-web/b ");
    drop(f);
    expect(f, "gone:w.json -web/c -WEB/D ");
    expect_counts(f, 0, 0, 0);
}

static void renamed_file_keeps_its_instances(void **state)
{
    struct fixture *f = *state;
    put(f, "b.json", "web/a:80");
    expect(f, "+web/a:80(b.json) ");
    put(f, "a.json", "web/a:80");
    f->names[0] = "a.json";
    drop(f);
    expect(f, "gone:b.json +web/a:80(a.json) ");
    expect_counts(f, 1, 0, 1);
}

static void first_file_by_name_wins_duplicate(void **state)
{
    struct fixture *f = *state;
    put(f, "b.json", "web/a:80 web/b:80");
    expect(f, "+web/a:80(b.json) +web/b:80(b.json) ");
    put(f, "a.json", "db/x:1 web/a:90");
    expect(f, "!b.json:1: instance \"a\" of service \"web\" is already defined in a.json:2, which takes precedence "
              "+db/x:1(a.json) +web/a:90(a.json) ");
    expect_counts(f, 2, 1, 3);
    f->names[0] = "b.json";
    drop(f);
    expect(f, "gone:a.json -db/x +web/a:80(b.json) ");
    expect_counts(f, 1, 0, 2);
}

static void invalid_file_keeps_last_good_contents(void **state)
{
    struct fixture *f = *state;
    put(f, "w.json", "web/a:80");
    expect(f, "+web/a:80(w.json) ");
    assert_true(static_set_is_unchanged(f->p, "w.json", 1));
    static_set_invalidate(f->p, "w.json", 2, 7);
    assert_true(static_set_is_unchanged(f->p, "w.json", 2));
    assert_int_equal(static_set_n_defined(f->p, "w.json"), 1);
    expect(f, "");
    expect_counts(f, 1, 1, 1);
    put(f, "w.json", "");
    expect(f, "-web/a ");
    expect_counts(f, 1, 0, 0);
    static_set_invalidate(f->p, "new.json", 3, 0);
    assert_int_equal(static_set_n_defined(f->p, "new.json"), 0);
    expect_counts(f, 2, 1, 0);
    drop(f);
    expect(f, "gone:new.json gone:w.json ");
    assert_false(static_set_is_unchanged(f->p, "w.json", 1));
}

static void rejected_instance_is_retried(void **state)
{
    struct fixture *f = *state;
    put(f, "w.json", "api/a:80 web/a:80");
    strcpy(f->rejected, "web");
    expect(f, "+api/a:80(w.json) !w.json:2: cannot be ");
    expect_counts(f, 1, 1, 1);
    f->rejected[0] = '\0';
    expect(f, "+web/a:80(w.json) ");
    expect_counts(f, 1, 0, 2);
    /* If an update is rejected, the instance keeps its previous definition. */
    strcpy(f->rejected, "web");
    put(f, "w.json", "api/a:80 web/a:81");
    expect(f, "!w.json:2: cannot be ");
    expect_counts(f, 1, 1, 2);
    drop(f);
    expect(f, "gone:w.json -api/a -web/a ");
}

static void conflict_is_resolved_within_one_apply(void **state)
{
    struct fixture *f = *state;
    strcpy(f->rejected, "api");
    strcpy(f->unblocker, "web");
    put(f, "w.json", "api/a:80 web/a:80");
    expect(f, "+web/a:80(w.json) +api/a:80(w.json) ");
    expect_counts(f, 1, 0, 2);
}

static void deleted_file_is_not_a_fallback(void **state)
{
    struct fixture *f = *state;
    put(f, "a.json", "web/a:80");
    expect(f, "+web/a:80(a.json) ");
    put(f, "b.json", "web/a:81");
    strcpy(f->rejected, "web");
    f->names[0] = "b.json";
    drop(f);
    expect(f, "gone:a.json !b.json:1: cannot be -web/a ");
    expect_counts(f, 1, 1, 0);
}

static void put_many(struct fixture *f, const char *prefix, unsigned n)
{
    struct buf items;
    buf_init(&items, 0);
    for (unsigned i = 0; i < n; i++)
        buf_printf(&items, "web/%s%u:80 ", prefix, i);
    put(f, "a.json", buf_cstr(&items));
    buf_fini(&items);
    buf_reset(&f->out);
    apply(f);
}

static void large_update_takes_steps_and_adds_first(void **state)
{
    struct fixture *f = *state;
    put_many(f, "a", STATIC_STEP_MAX);
    assert_int_equal(f->n_steps, 1);
    put_many(f, "b", 3 * STATIC_STEP_MAX);
    assert_int_equal(f->n_steps, 4);
    assert_true(strrchr(buf_cstr(&f->out), '+') < strchr(buf_cstr(&f->out), '-'));
    expect_counts(f, 1, 0, 3 * STATIC_STEP_MAX);
    put_many(f, "b", 3 * STATIC_STEP_MAX - 1);
    assert_int_equal(f->n_steps, 1);
    assert_string_equal(buf_cstr(&f->out), "-web/b767 ");
}

static void unchanged_file_gives_up_and_regains_an_instance(void **state)
{
    struct fixture *f = *state;
    put(f, "m.json", "web/a:1 web/b:2");
    expect(f, "+web/a:1(m.json) +web/b:2(m.json) ");
    put(f, "a.json", "web/a:3");
    apply(f);
    assert_non_null(strstr(buf_cstr(&f->out), "+web/a:3(a.json) "));
    buf_reset(&f->out);
    expect_counts(f, 2, 1, 2);
    put(f, "a.json", "");
    expect(f, "+web/a:1(m.json) ");
    expect_counts(f, 2, 0, 2);
}

static void instance_kept_for_a_failed_move_goes_with_its_last_definition(void **state)
{
    struct fixture *f = *state;
    put(f, "a.json", "web/a:1");
    expect(f, "+web/a:1(a.json) ");
    strcpy(f->rejected, "web");
    put(f, "a.json", "");
    put(f, "b.json", "web/a:2");
    expect(f, "!b.json:1: cannot be ");
    put(f, "b.json", "");
    expect(f, "-web/a ");
    expect_counts(f, 2, 0, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(only_differences_are_applied, setup, teardown),
        cmocka_unit_test_setup_teardown(renamed_file_keeps_its_instances, setup, teardown),
        cmocka_unit_test_setup_teardown(first_file_by_name_wins_duplicate, setup, teardown),
        cmocka_unit_test_setup_teardown(invalid_file_keeps_last_good_contents, setup, teardown),
        cmocka_unit_test_setup_teardown(rejected_instance_is_retried, setup, teardown),
        cmocka_unit_test_setup_teardown(conflict_is_resolved_within_one_apply, setup, teardown),
        cmocka_unit_test_setup_teardown(deleted_file_is_not_a_fallback, setup, teardown),
        cmocka_unit_test_setup_teardown(large_update_takes_steps_and_adds_first, setup, teardown),
        cmocka_unit_test_setup_teardown(unchanged_file_gives_up_and_regains_an_instance, setup, teardown),
        cmocka_unit_test_setup_teardown(instance_kept_for_a_failed_move_goes_with_its_last_definition, setup, teardown),
    };
    return cmocka_run_group_tests_name("reconcile", tests, NULL, NULL);
}
