// Lists the guides and the reference pages in the order of `a2 help`. The build tracks embedded files as it tracks headers.
#include "Guides.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char *const texts[] = {
    (const unsigned char[]){
#embed "install.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "first-cluster.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "connections.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "caches-and-sessions.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "quotas.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "monitoring.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "search.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "security.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "kubernetes.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "backup.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "replace.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "partition.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "undo.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "crashes.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "strong.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "spread.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "tier.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "upgrade.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "moving-from-redis.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "two-machines.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "failover.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-guarantees.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-limits.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-stability.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-changes.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-replication.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-durability.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-undo.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-grpc.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-client.md" suffix(, 0)
    },
    (const unsigned char[]){
#embed "a2-glossary.md" suffix(, 0)
    },
};

const unsigned char *a2_guide_text(size_t index) { return index < sizeof texts / sizeof *texts ? texts[index] : NULL; }
