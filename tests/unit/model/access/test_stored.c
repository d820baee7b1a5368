/* Stored tokens: their format, their limit, concurrent requests, and the token set that they become part of. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/rng.h"
#include "model/access/access.h"
#include "model/registry/setting/value.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/registry_fixture.h"

#define HASH    "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define PENDING 1 /* not an error code */

static struct registry_fixture f;
static struct effects effects;
static long live_before;
static uint64_t tickets[8]; /* the writes that have not committed */
static size_t n_tickets;
static int replies[3]; /* the code of the last reply to each request number */

static int setup(void **state)
{
    live_before = heap_live();
    registry_fixture_init(&f);
    effects_init(&effects);
    return 0;
}

static int teardown(void **state)
{
    effects_fini(&effects);
    registry_fixture_fini(&f);
    assert_int_equal(heap_live(), live_before);
    return 0;
}

static void step(const struct event *ev)
{
    effects_clear(&effects);
    registry_step(f.registry, ev, 0, &effects);
    for (size_t i = 0; i < effects.n; i++) {
        const struct effect *x = &effects.items[i];
        if (x->type == EFFECT_PERSIST)
            tickets[n_tickets++] = x->u.persist.ticket;
        if (x->type == EFFECT_REPLY)
            replies[x->u.reply.request] = x->u.reply.code;
    }
}

static void commit_all(void)
{
    while (n_tickets > 0) {
        const struct store_update done = {.kind = UPDATE_DONE, .ticket = tickets[--n_tickets]};
        step(&(struct event){.type = EVENT_STORE, .u.update = &done});
    }
}

/* `secret` is NULL for a revocation. */
static void submit(uint64_t number, enum token_action action, const char *name, const char *secret, uint64_t wall_us)
{
    char hash[TOKEN_HASH_LEN + 1];
    struct token_request q = {.action = action, .name = name, .wall_us = wall_us};
    if (secret != NULL) {
        assert_true(access_hash(secret, hash));
        q.hash = hash;
        q.rights = "write=web";
    }
    replies[number] = PENDING;
    step(&(struct event){.type = EVENT_TOKEN, .request = number, .u.token = q});
}

static int request(enum token_action action, const char *name, const char *secret, uint64_t wall_us)
{
    submit(1, action, name, secret, wall_us);
    commit_all();
    return replies[1];
}

static struct registry_setting setting_of(const char *name, const char *value)
{
    return (struct registry_setting){SETTING_TOKEN, name, value, strlen(value)};
}

static void restore(const char *name, const char *secret, const char *state)
{
    char hash[TOKEN_HASH_LEN + 1], value[TOKEN_VALUE_MAX];
    assert_true(access_hash(secret, hash));
    snprintf(value, sizeof(value), "5 %s %s", hash, state);
    const struct registry_setting s = setting_of(name, value);
    assert_int_equal(registry_restore(f.registry, &(struct store_record){.setting = &s}, 0, &effects), 0);
}

static void values_are_decoded_and_encoded(void **state)
{
    static const char *const valid[] = {"7 " HASH " valid read=* write=web", "999999999999999999 " HASH " revoked",
                                        "7 " HASH ",0123456789abcdef,fedcba9876543210 revoked"};
    static const char *const invalid[] = {"",
                                          "7",
                                          "7 ",
                                          " " HASH " revoked",
                                          "7x" HASH " revoked",
                                          "7 " HASH,
                                          "7 " HASH " valid ",
                                          "7 " HASH " valid",
                                          "7 " HASH " revoked admin",
                                          "7 " HASH "0 revoked",
                                          "7 abc revoked",
                                          "7 " HASH ", revoked",
                                          "7 " HASH ",0123456789abcdef0 revoked",
                                          "7 " HASH " valid admin\n",
                                          "1000000000000000000 " HASH " revoked"};
    struct stored_token t;
    char value[TOKEN_VALUE_MAX];
    for (size_t i = 0; i < ARRAY_LEN(valid); i++) {
        const struct registry_setting s = setting_of("a", valid[i]);
        assert_int_equal(token_decode(&s, &t, NULL), 0);
        assert_int_equal(token_encode(&t, value).len, s.len);
        assert_string_equal(value, valid[i]);
        assert_int_equal(setting_version(&s), t.time_us);
    }
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        const struct registry_setting s = setting_of("a", invalid[i]);
        assert_int_equal(token_decode(&s, &t, NULL), ERR_FORMAT);
    }
    const struct registry_setting misnamed = setting_of("a/b", valid[0]);
    assert_int_equal(token_decode(&misnamed, &t, NULL), ERR_FORMAT);
}

static void rights_have_a_maximum_length(void **state)
{
    char value[2 * TOKEN_VALUE_MAX];
    struct stored_token t;
    for (int len = TOKEN_RIGHTS_MAX; len <= TOKEN_VALUE_MAX; len++) {
        snprintf(value, sizeof(value), "7 " HASH " valid %0*d", len, 0);
        const struct registry_setting s = setting_of("a", value);
        assert_int_equal(token_decode(&s, &t, NULL), len == TOKEN_RIGHTS_MAX ? 0 : ERR_FORMAT);
    }
}

static void time_increases_even_if_the_clock_does_not(void **state)
{
    assert_int_equal(request(TOKEN_CREATE, "a", "one", 100), 0);
    assert_int_equal(request(TOKEN_CREATE, "a", "one", 200), 0);
    assert_int_equal(registry_token(f.registry, "a")->time_us, 100);
    assert_int_equal(request(TOKEN_REVOKE, "a", NULL, 50), 0);
    assert_int_equal(registry_token(f.registry, "a")->time_us, 101);
    assert_int_equal(request(TOKEN_CREATE, "a", "two", 300), 0);
    assert_int_equal(registry_token(f.registry, "a")->time_us, 300);
}

static void request_fails_if_another_changes_the_token_first(void **state)
{
    submit(1, TOKEN_CREATE, "a", "one", 100);
    submit(2, TOKEN_CREATE, "a", "two", 100);
    commit_all();
    assert_int_equal(replies[1], 0);
    assert_int_equal(replies[2], ERR_UNAVAILABLE);
    assert_int_equal(request(TOKEN_CREATE, "a", "two", 100), ERR_BADARG);
}

static void oldest_revocation_gives_way_at_the_limit(void **state)
{
    char name[16];
    for (int i = 0; i < STORED_TOKENS_MAX - 1; i++) {
        snprintf(name, sizeof(name), "t%d", i);
        restore(name, name, "valid admin");
    }
    assert_int_equal(request(TOKEN_CREATE, "last", "last", 10), 0);
    assert_int_equal(request(TOKEN_CREATE, "new", "new", 10), ERR_LIMIT);
    assert_int_equal(request(TOKEN_REVOKE, "t9", NULL, 20), 0);
    assert_int_equal(request(TOKEN_REVOKE, "t1", NULL, 30), 0);
    assert_int_equal(request(TOKEN_CREATE, "new", "new", 40), 0);
    assert_null(registry_token(f.registry, "t9"));
    assert_true(registry_token(f.registry, "t1")->is_revoked);
}

static void a_secret_is_used_once_while_its_token_is_stored(void **state)
{
    assert_int_equal(request(TOKEN_CREATE, "a", "one", 10), 0);
    assert_int_equal(request(TOKEN_CREATE, "b", "one", 10), ERR_BADARG);
    assert_int_equal(request(TOKEN_REPLACE, "a", "two", 10), 0);
    assert_int_equal(request(TOKEN_REPLACE, "a", "three", 10), 0);
    assert_int_equal(request(TOKEN_REVOKE, "a", NULL, 10), 0);
    static const char *const used[] = {"one", "two", "three"};
    for (size_t i = 0; i < ARRAY_LEN(used); i++) {
        assert_int_equal(request(TOKEN_CREATE, "a", used[i], 10), ERR_BADARG);
        assert_int_equal(request(TOKEN_CREATE, "b", used[i], 10), ERR_BADARG);
    }
    assert_int_equal(request(TOKEN_CREATE, "b", "four", 10), 0);
}

static const char *name_of(const struct access_tokens *t, const char *secret)
{
    struct access_client c = {.address = "192.0.2.1"};
    access_login(&c, t, secret);
    return c.token != NULL ? access_name(&c) : "(none)";
}

static void set_combines_valid_stored_and_configured_tokens(void **state)
{
    static const char file[] = "file bothboth read=web\n";
    struct access_tokens *configured, *t;
    assert_int_equal(
        access_tokens_new(&(struct access_sources){.path = "f", .text = file, .len = strlen(file)}, &configured, NULL),
        0);
    restore("shadowed", "bothboth", "valid admin");
    restore("stored", "stored", "valid write=web rate_quota=1k");
    restore("revoked", "revoked", "revoked");
    restore("unknown", "unknown", "valid admin everything");
    t = access_tokens_merge(configured, f.registry, FALLBACK_NOTHING);
    access_tokens_free(configured);
    assert_string_equal(name_of(t, "bothboth"), "file");
    assert_string_equal(name_of(t, "stored"), "stored");
    assert_string_equal(name_of(t, "revoked"), "(none)");
    assert_string_equal(name_of(t, "unknown"), "(none)");
    assert_string_equal(name_of(t, NULL), "(none)");
    struct quota quota;
    assert_true(access_quota(t, "stored", &quota));
    assert_int_equal(quota.bytes_per_s, 1024);
    access_tokens_free(t);
}

/* Gives `t` a random token file and fallback. Returns a new set with the same sources. */
static struct access_tokens *configure_at_random(struct access_tokens *t, struct rng *rng)
{
    struct buf file = {0};
    struct access_tokens *configured = NULL;
    for (unsigned i = 0; i < 4; i++)
        if (rng_u64(rng) % 2 == 0)
            buf_printf(&file, "n%u secret-%u %s\n", (unsigned)(rng_u64(rng) % 4), i,
                       rng_u64(rng) % 2 == 0 ? "admin" : "read=db");
    const struct access_sources from = {"f", buf_cstr(&file), file.len, rng_u64(rng) % 2 == 0 ? "secret-0" : NULL,
                                        rng_u64(rng) % 2 == 0 ? "read=web" : NULL};
    assert_true(file.len == 0 || access_tokens_new(&from, &configured, NULL) == 0);
    enum access_fallback fallback = rng_u64(rng) % 2 == 0 ? FALLBACK_STATUS : FALLBACK_NOTHING;
    access_tokens_configure(t, configured, fallback);
    struct access_tokens *fresh = access_tokens_merge(configured, f.registry, fallback);
    access_tokens_free(configured);
    buf_fini(&file);
    return fresh;
}

static void describe(const struct access_tokens *t, unsigned n_secrets, struct buf *out)
{
    struct configured_token listed;
    char text[32] = "";
    for (size_t cursor = 0; access_next_configured(t, &cursor, &listed);)
        buf_printf(out, "%s %s %s\n", listed.name, listed.source, listed.rights);
    for (unsigned i = 0; i <= n_secrets; i++) {
        struct access_client c = {.address = "192.0.2.1"};
        access_login(&c, t, text);
        buf_printf(out, "%s: %s %d%d%d%d", text, access_name(&c), access_allows(&c, RIGHT_ANY, NULL),
                   access_allows(&c, RIGHT_READ, "web"), access_allows(&c, RIGHT_READ, "db"),
                   access_allows(&c, RIGHT_WRITE, "web"));
        snprintf(text, sizeof(text), "n%u", i);
        buf_printf(out, " %d\n", access_usage(t, text) != NULL);
        snprintf(text, sizeof(text), "secret-%u", i);
    }
}

static void an_updated_set_equals_a_new_one(void **state)
{
    enum { ROUNDS = 200 };
    struct rng rng = {.state = 1};
    struct access_tokens *t = access_tokens_merge(NULL, f.registry, FALLBACK_NOTHING);
    for (unsigned round = 0; round < ROUNDS; round++) {
        char name[16], secret[32];
        struct buf updated = {0}, expected = {0};
        snprintf(name, sizeof(name), "n%u", (unsigned)(rng_u64(&rng) % 6));
        snprintf(secret, sizeof(secret), "secret-%u", round);
        bool is_revocation = round > 4 && rng_u64(&rng) % 3 == 0;
        request(is_revocation ? TOKEN_REVOKE : TOKEN_REPLACE, name, is_revocation ? NULL : secret, 10);
        access_tokens_update(t, f.registry, name);
        struct access_tokens *fresh = configure_at_random(t, &rng);
        access_tokens_free_ended(t);
        describe(t, round + 6, &updated);
        describe(fresh, round + 6, &expected);
        assert_string_equal(buf_cstr(&updated), buf_cstr(&expected));
        access_tokens_free(fresh);
        buf_fini(&updated);
        buf_fini(&expected);
    }
    access_tokens_free(t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_are_decoded_and_encoded),
        cmocka_unit_test(rights_have_a_maximum_length),
        cmocka_unit_test_setup_teardown(time_increases_even_if_the_clock_does_not, setup, teardown),
        cmocka_unit_test_setup_teardown(request_fails_if_another_changes_the_token_first, setup, teardown),
        cmocka_unit_test_setup_teardown(oldest_revocation_gives_way_at_the_limit, setup, teardown),
        cmocka_unit_test_setup_teardown(set_combines_valid_stored_and_configured_tokens, setup, teardown),
        cmocka_unit_test_setup_teardown(a_secret_is_used_once_while_its_token_is_stored, setup, teardown),
        cmocka_unit_test_setup_teardown(an_updated_set_equals_a_new_one, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
