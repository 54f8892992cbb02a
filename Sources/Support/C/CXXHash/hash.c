// Calls into libxxhash.
#include "CXXHash.h"

#include <xxhash.h>

uint64_t a2_xxh3(const void *bytes, size_t count) { return XXH3_64bits(bytes, count); }

a2_wide_hash a2_xxh3_wide(const void *bytes, size_t count, uint64_t seed) {
    XXH128_hash_t hash = XXH3_128bits_withSeed(bytes, count, seed);
    return (a2_wide_hash){hash.low64, hash.high64};
}
