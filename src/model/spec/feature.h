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

#define FEATURE_LEVEL_1_0 0 /* 1.0.0 announces no level. */
#define FEATURE_LEVEL_1_1 1
#define FEATURE_LEVEL_1_2 2
#define FEATURE_LEVEL_OWN FEATURE_LEVEL_1_2

/* The value of each feature is the level that it needs. */
enum feature {
    FEATURE_REPORT_FAILURE = FEATURE_LEVEL_1_1, /* REPORT takes FAILURE, FAILING and PUBLIC. */
    FEATURE_HOLDER = FEATURE_LEVEL_1_1,         /* REGISTER, RENEW, DRAIN and DEREGISTER take HOLDER. */
    FEATURE_STREAM_PAYLOAD = FEATURE_LEVEL_1_1, /* TCP and TLS checks take `body` and `match`. */
    FEATURE_ALERT_SETTINGS = FEATURE_LEVEL_1_1, /* The ALERTS command; dismissals and silences are settings. */
    FEATURE_OWN_HOST = FEATURE_LEVEL_1_1,       /* A drained host may be TOKEN@HOST. */
    FEATURE_PEER_HEARD = FEATURE_LEVEL_1_1,     /* Nodes send PEER_HEARD. */
    FEATURE_CONSUL_IMPORT = FEATURE_LEVEL_1_1,  /* [consul] import stores instances, which may be silent. */
    FEATURE_LONG_CHECK = FEATURE_LEVEL_1_1,     /* The interval or TTL of a check may exceed a day. */
    FEATURE_VIRTUAL = FEATURE_LEVEL_1_1,        /* The shared settings may have [service NAME] virtual. */
    FEATURE_CREDENTIAL = FEATURE_LEVEL_1_2,     /* Instances and tokens record the token that has written them. */
    FEATURE_GRADES = FEATURE_LEVEL_1_2,         /* Nodes read the finding of an instance, and choose by grades. */
    FEATURE_HEARTBEAT = FEATURE_LEVEL_1_2,      /* The command HEARTBEAT, and PEER_SUSPICION. */
    FEATURE_HOST_NAME = FEATURE_LEVEL_1_2,      /* REGISTER takes HOST_NAME and HOST_ADDRESS. */
};

#endif
