/* Decides whether an argument, a peer message or a stored attribute may be used ("Mixed versions" in
 * docs/compatibility.md). A node rejects those that it does not know, so each one waits until all nodes know it.
 *
 * Each release that adds any has the next feature level. A node announces its level in its node key, and the lowest
 * level of all nodes is the common level, which HELLO reports to clients. Ask nodes_may_use (model/registry/store.h) in
 * the server, and client_may_use (client/client.h) in a client.
 *
 * The common level falls when an older node joins, and a client learns that late. A server therefore accepts every
 * argument that it knows, and asks before it passes one on to a peer or to the store. */
#ifndef MODEL_SPEC_FEATURE_H
#define MODEL_SPEC_FEATURE_H

#define FEATURE_LEVEL_1_2 2
#define FEATURE_LEVEL_2_0 3
#define FEATURE_LEVEL_2_1 4
#define FEATURE_LEVEL_2_2 5
#define FEATURE_LEVEL_OWN FEATURE_LEVEL_2_2

/* The oldest release that this one works beside. */
#define FEATURE_LEVEL_OLDEST   FEATURE_LEVEL_1_2
#define FEATURE_RELEASE_OLDEST "1.2"

/* The value of each feature is the level that it needs. Delete a feature once FEATURE_LEVEL_OLDEST has it. */
enum feature {
    /* Stored evidence, the findings `unsteady` and `error`, and REPORT with both WARNING and FAILING. */
    FEATURE_EVIDENCE = FEATURE_LEVEL_2_0,
    /* The attribute STATED_ID. */
    FEATURE_STATED_ID = FEATURE_LEVEL_2_0,
    /* MACHINE in HEARTBEAT and HOST, and in a stored drain. */
    FEATURE_MACHINE = FEATURE_LEVEL_2_0,
    /* The meaning of CHECK_UNREADY, which 1.2 takes for any other check of an agent. */
    FEATURE_UNREADY = FEATURE_LEVEL_2_0,
    /* The attribute HOST_RANK, and the reverse names of hosts. */
    FEATURE_HOST_NAMES = FEATURE_LEVEL_2_0,
    /* PASSED in REPORT. */
    FEATURE_PASSED = FEATURE_LEVEL_2_1,
    /* HOST with "@ADDRESS" and no further argument. */
    FEATURE_OWN_LISTING = FEATURE_LEVEL_2_1,
    /* The meaning of CHECK_OF_PORT, which in 2.0 would displace a service's default check. */
    FEATURE_PORT_CHECK = FEATURE_LEVEL_2_1,
    /* WITHLOAD in HEARTBEAT. */
    FEATURE_LOAD = FEATURE_LEVEL_2_1,
    /* HOSTINFO. */
    FEATURE_HOST_REPORTS = FEATURE_LEVEL_2_1,
    /* TOKEN GRANT. */
    FEATURE_GRANT = FEATURE_LEVEL_2_1,
    /* INVALIDFILE in HOSTINFO. */
    FEATURE_INVALID_FILE = FEATURE_LEVEL_2_2,
};

#endif
