/* The feature levels, by which nodes and clients find whether they can work together (see
 * docs/compatibility.md).
 *
 * A node rejects the arguments, peer messages and stored attributes that it does not know, so each release that adds
 * any has the next level. A node announces its level in its node key. The lowest level of all nodes is the common
 * level, which HELLO reports to clients. An addition must stay unused until the common level has it. */
#ifndef MODEL_SPEC_FEATURE_H
#define MODEL_SPEC_FEATURE_H

#define FEATURE_LEVEL_OWN 5

/* The oldest release that this one works beside. */
#define FEATURE_LEVEL_OLDEST   5
#define FEATURE_RELEASE_OLDEST "2.2"

#endif
