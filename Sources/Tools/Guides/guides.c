// Lists the guides in the order of `a2 help guides`. The build tracks embedded files as it tracks headers.
#include "Guides.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char *const texts[] = {
    (const unsigned char[]){
#embed "first-cluster.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "connections.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "monitoring.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "search.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "security.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "kubernetes.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "backup.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "replace.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "partition.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "undo.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "crashes.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "strong.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "spread.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "tier.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "upgrade.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "moving-from-redis.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "two-machines.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "failover.txt" suffix(, 0)
    },
};

const unsigned char *a2_guide_text(size_t index) { return index < sizeof texts / sizeof *texts ? texts[index] : NULL; }
