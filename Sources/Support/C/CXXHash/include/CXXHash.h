// XXH3 from libxxhash. Clients compute the same hash for the conditions IFDEQ and IFDNE.
#pragma once

#include <stddef.h>
#include <stdint.h>

typedef struct {
    uint64_t low, high;
} a2_wide_hash;

uint64_t a2_xxh3(const void *_Nonnull bytes, size_t count);
a2_wide_hash a2_xxh3_wide(const void *_Nonnull bytes, size_t count, uint64_t seed);
