/* A scriptable registry on virtual time, with a fake store that can delay or fail writes. It takes text commands and
 * prints the resulting effects. The transcript tests and some unit tests use it.
 *
 *     > register web a 10.0.0.1 80 ttl=30s     0.000  registered web/a none -> passing, revision 101
 *     > at 31s                                 0.000  reply 1: ok, id a, lease 30s, revision 101
 *                                             30.000  expired web/a passing -> none, ...
 *
 * Commands (quote a value that contains spaces, as in key="two words"):
 *     at T                       advances the clock to T
 *     register SERVICE ID|- ADDRESS PORT [ttl= weight= priority= tag= meta=k=v port=name:number check=
 *                                         imported=yes check_tags=a,b author= holder= keeper= silent=]
 *     renew SERVICE ID | deregister SERVICE ID [hold=T unhold=yes crashed=yes] | drain SERVICE ID | undrain SERVICE ID
 *     report SERVICE ID STATUS [note check= provisional=yes failing=SECONDS]
 *     probe SERVICE ID INDEX STATUS [output] [epoch=N]
 *     set SERVICE [ID] [weight= priority= answer= reset=yes force=yes] | host HOST [reason= reset=yes]
 *                                changes an override; these, the requests above and `replicate` accept by=ACTOR
 *     restore-setting KEY VALUE  loads a stored override; a ';' in VALUE stands for a newline
 *     overrides                  prints the stored overrides, and each instance's weight and priority in effect
 *     store ok|failing|holding   the store commits immediately (default), fails immediately, or queues operations
 *     commit N | refuse N        commits or fails the next N queued operations
 *     restore SERVICE ID ADDRESS PORT [register options, draining= state= finding= evidence= away=T]
 *     restore SERVICE ID hold=T
 *                                loads a stored record, as at startup after a downtime of `away`
 *     add-static SERVICE ID ADDRESS PORT file=NAME [register options] | remove-static SERVICE ID
 *                                adds or removes a static (file-defined) instance
 *     restore-health SERVICE ID state=STATE away=T [draining= check_tags=]
 *                                restores a saved health state
 *     section NAME [ttl=seconds check=] | unsection NAME | reserve NAME...
 *     options key=value...
 *     shared [slack=T]           starts over with an empty, paused registry in cluster mode
 *     pause | resume | sync | orphan SERVICE ID
 *     undecided N                completes the next N queued operations with an unknown outcome
 *     replicate SERVICE ID ADDRESS PORT [register options, owner=NODE state= finding= evidence= draining= passed=
 *                                        failed_since= revision=N]
 *     replicate SERVICE ID gone|held [reason=CHANGE hold=T revision=N]
 *                                replicates another node's write or delete; the owner defaults to this node
 *     replicate-setting KEY VALUE|gone [revision=N by=ACTOR] | orphan-setting KEY
 *                                the same for an override, and reports that the store has lost one
 *     owners ok|away|moved       sets how other nodes reply to proxied requests
 *     renew ... passed | report ... passed   a request that another node has proxied to this one
 *     show | counts              prints the registry's contents or counters
 *     quiet | loud               hides or shows changes of lease deadlines */
#ifndef TESTS_LIB_C_REGISTRY_FIXTURE_H
#define TESTS_LIB_C_REGISTRY_FIXTURE_H

#include "base/buf.h"
#include "model/registry/registry.h"
#include "model/registry/reserved.h"

#define REGISTRY_FIXTURE_SECTIONS 8
#define REGISTRY_FIXTURE_OWNERS   4
#define FOLDED_TEXT_MAX           64

struct fake_store_op {
    uint64_t ticket, base;
    enum store_op_kind kind;
    char name[2 * FOLDED_TEXT_MAX];
};

struct registry_fixture {
    struct reserved_names reserved;
    struct registry *registry;
    struct registry_options options;
    struct actor actor; /* storage for script_actor */
    struct service_policy policy;
    struct service_section sections[REGISTRY_FIXTURE_SECTIONS];
    struct check_spec section_checks[REGISTRY_FIXTURE_SECTIONS];
    char section_strings[REGISTRY_FIXTURE_SECTIONS][CHECK_STRINGS_MAX];
    char section_names[REGISTRY_FIXTURE_SECTIONS][SERVICE_NAME_MAX + 1];
    size_t n_sections;
    uint64_t now_ms, next_request;
    enum { FAKE_STORE_OK, FAKE_STORE_FAILING, FAKE_STORE_QUEUEING } store;
    struct fake_store_op *ops; /* Pending store operations, oldest first; owned by the fixture. */
    size_t n_ops;
    struct node_info owners[REGISTRY_FIXTURE_OWNERS]; /* The other nodes, in cluster mode. */
    int owner_code; /* Result that other nodes return for proxied requests; ERR_UNAVAILABLE makes them unreachable. */
    struct effects effects;
    void (*change)(
        const struct registry_change *change); /* Optional; gets each registry change, as in control/core/core.h. */
    struct buf out;
    bool is_quiet;
};

void registry_fixture_init(struct registry_fixture *w);
void registry_fixture_fini(struct registry_fixture *w);
/* Runs one script command and appends its output to w->out. */
void registry_fixture_command(struct registry_fixture *w, const char *line);
/* Appends the registry's externally visible state to `out` as text. */
void registry_fixture_dump(const struct registry_fixture *w, struct buf *out);

#endif
