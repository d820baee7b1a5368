/* Three regions, and one of them is lost: its instances die one by one, all are gone for two hours, and they come back
 * one by one. Clients ask the real answers, keep them for their TTL, and use the first address. At each moment no
 * instance has more than LOAD_MAX of its normal load, and each question is answered; nobody leaves home while it has
 * room, and at the end everybody is there.
 *
 * Two regions that carry three have 1.5 of normal. A tenth of it is for chance: each question draws its region, so that
 * of 600 clients of an instance some 13 more or less are usual. What clients do whose instance is dead, until its lease
 * ends, is not looked at. The table of loads is printed in any case. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/rng.h"
#include "dns/wire.h"
#include "tests/lib/c/scene.h"

#define REGIONS   3
#define INSTANCES 6    /* of each region */
#define CLIENTS   3600 /* of each region */
#define NORMAL    (CLIENTS / INSTANCES)
#define LOAD_MAX  (1.5 * 1.1)
#define LEASE_MS  3000
#define TURN_S    10 /* between one death, or return, and the next: more than lease and TTL */

enum { AP, EU, US }; /* in the order of their names, as the server numbers them; eu is lost */
static const char *const names[REGIONS] = {"ap", "eu", "us"};

struct client {
    uint64_t ask_ms;
    uint8_t region, used_region, used_instance; /* whom it uses */
};

static struct scene scene;
static struct client clients[REGIONS * CLIENTS];
static unsigned alive = INSTANCES; /* of eu */
static int status;

static void complain(const char *what, unsigned s)
{
    if (status == 0)
        printf("%s at %u s\n", what, s);
    status = 1;
}

/* ── the world ── */

/* Region r has 10.r.0.0/16: instances 10.r.0.i and clients 10.r.1.0. */
static void begin(void)
{
    static struct config_region regions[REGIONS];
    for (uint8_t r = 0; r < REGIONS; r++) {
        strcpy(regions[r].name, names[r]);
        regions[r].subnets[regions[r].n_subnets++] = (struct config_network){.address = {10, r}, .prefix_len = 16};
    }
    strcpy(regions[EU].near[regions[EU].n_near++], "us");
    scene_init(&scene, &(struct scene_options){.regions = {.regions = regions, .n = REGIONS, .threshold = 70}});
}

static void add(unsigned region, unsigned i)
{
    char id[16], address[32];
    snprintf(id, sizeof(id), "%s%u", names[region], i);
    snprintf(address, sizeof(address), "10.%u.0.%u", region, i);
    scene_add(&scene, "web",
              &(struct scene_instance){.id = id, .address = address, .lease_ms = region == EU ? LEASE_MS : 0});
}

/* Who is alive renews its lease; who is dead says nothing. */
static void renew(void)
{
    for (unsigned i = 0; i < alive; i++) {
        char id[16];
        snprintf(id, sizeof(id), "%s%u", names[EU], i);
        scene_renew(&scene, "web", id);
    }
}

/* ── clients ── */

/* The first address of the answer; false: there is none. */
static bool read_first(size_t len, struct client *c, uint32_t *ttl_s)
{
    struct wire_reader r = wire_reader(scene.packet, len);
    wire_take(&r, DNS_HEADER_LEN);
    wire_skip_name(&r);
    wire_take(&r, 4);
    wire_skip_name(&r);
    wire_take(&r, 4);
    *ttl_s = wire_u32(&r);
    wire_take(&r, 2);
    const uint8_t *address = wire_take(&r, 4);
    if (r.failed || scene_header(scene.packet).an == 0)
        return false;
    c->used_region = address[1];
    c->used_instance = address[3];
    return true;
}

static void ask(struct client *c, unsigned s)
{
    char from[32];
    uint32_t ttl_s = 1;
    snprintf(from, sizeof(from), "10.%u.1.0", c->region);
    size_t len =
        scene_query_ask(&scene, &(struct scene_query){.name = "web.service.local", .type = DNS_A, .from = from});
    if (!read_first(len, c, &ttl_s))
        complain("a question is not answered", s);
    c->ask_ms += ttl_s * 1000;
}

/* ── loads ── */

struct loads {
    double of[REGIONS], most; /* of normal: an instance's mean, and the highest one */
    double at_home;           /* part of eu's clients */
};

static struct loads measure(void)
{
    unsigned load[REGIONS][INSTANCES] = {{0}}, n[REGIONS] = {INSTANCES, alive, INSTANCES}, at_home = 0;
    struct loads out = {.most = 0};
    for (size_t i = 0; i < REGIONS * CLIENTS; i++) {
        load[clients[i].used_region][clients[i].used_instance]++;
        at_home += clients[i].region == EU && clients[i].used_region == EU;
    }
    for (unsigned r = 0; r < REGIONS; r++) {
        for (unsigned i = 0; i < n[r]; i++) {
            double one = (double)load[r][i] / NORMAL;
            out.of[r] += one / n[r];
            out.most = one > out.most ? one : out.most;
        }
    }
    out.at_home = (double)at_home / CLIENTS;
    return out;
}

static void print_row(unsigned s, const struct loads *l)
{
    printf("%4u %9u   %5.2f %5.2f %5.2f   %5.2f %8.0f %%\n", s, alive, l->of[EU], l->of[US], l->of[AP], l->most,
           100 * l->at_home);
}

/* ── the story ── */

/* Seconds pass until `end`. */
static void live(unsigned *s, unsigned end)
{
    struct loads l = {.most = 0};
    for (; *s < end; ++*s) {
        renew();
        scene_advance(&scene, 1000);
        for (size_t i = 0; i < REGIONS * CLIENTS; i++)
            if (clients[i].ask_ms <= scene.now_ms)
                ask(&clients[i], *s);
        l = measure();
        if (l.most > LOAD_MAX)
            complain("an instance has too much load", *s);
    }
    if (l.at_home < (double)alive / INSTANCES - 0.03)
        complain("clients leave home though it has room", *s);
    print_row(*s, &l);
}

/* A long time in which only one client of each region asks. */
static void sleep_long(unsigned *s, unsigned minutes)
{
    const unsigned turn_s = 30, end = *s + minutes * 60;
    for (; *s < end; *s += turn_s) {
        for (unsigned k = 0; k < turn_s; k++) {
            renew();
            scene_advance(&scene, 1000);
        }
        for (size_t i = 0; i < REGIONS * CLIENTS; i++) {
            struct client one = clients[i];
            if (i % CLIENTS == 0)
                ask(&one, *s);
            clients[i].ask_ms += turn_s * 1000;
        }
    }
}

int main(void)
{
    struct rng rng = {5};
    unsigned s = 0;
    begin();
    for (unsigned i = 0; i < REGIONS * INSTANCES; i++)
        add(i / INSTANCES, i % INSTANCES);
    if (scene_flush(&scene) != 0)
        complain("out of memory", s);
    for (size_t i = 0; i < REGIONS * CLIENTS; i++) {
        clients[i] = (struct client){.region = (uint8_t)(i / CLIENTS)};
        ask(&clients[i], 0);
        clients[i].ask_ms = scene.now_ms + rng_below(&rng, 5000);
    }
    printf("                  load of an instance         eu's clients\n");
    printf("   s  eu alive      eu    us    ap    most   at home\n");
    sleep_long(&s, 10); /* until it is known what is normal */
    live(&s, s + TURN_S);
    for (; alive > 0; live(&s, s + TURN_S))
        alive--;
    sleep_long(&s, 120);
    live(&s, s + TURN_S);
    add(EU, alive++);
    sleep_long(&s, 10); /* the first one is alone for a while */
    live(&s, s + TURN_S);
    for (; alive < INSTANCES; live(&s, s + TURN_S))
        add(EU, alive++);
    struct loads end = measure();
    if (end.at_home < 1 || end.most > 1.05)
        complain("not everybody is at home again", s);
    scene_fini(&scene);
    return status;
}
