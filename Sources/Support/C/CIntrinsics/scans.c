// Loops over vectors and bytes that need instructions beyond the baseline for which Swift compiles.
#define _GNU_SOURCE
#include "CIntrinsics.h"

#if defined(__x86_64__)
#include <immintrin.h>
// Defines a function that runs `body` with AVX2 and POPCNT where the processor has them.
#define WIDENED(result, name, parameters, body) \
    __attribute__((target("avx2,popcnt"))) static result wide_##name parameters { return body; } \
    result name parameters { return __builtin_cpu_supports("avx2") ? wide_##name ARGUMENTS : body; }
#else
#define WIDENED(result, name, parameters, body) \
    result name parameters { return body; }
#endif
#if defined(__aarch64__)
#include <arm_neon.h>
#endif
#define INLINED static inline __attribute__((always_inline))

const void *a2_memory_search(const void *haystack, size_t count, const void *needle, size_t needle_count) {
    return memmem(haystack, count, needle, needle_count);
}

INLINED a2_residual residual_of(const float *vector, const float *centre, size_t dimensions) {
#pragma clang fp reassociate(on)
    float squares = 0, magnitudes = 0, product = 0, with_signs = 0;
    for (size_t index = 0; index < dimensions; index++) {
        float difference = vector[index] - centre[index];
        squares += difference * difference;
        magnitudes += fabsf(difference);
        product += difference * centre[index];
        with_signs += vector[index] > centre[index] ? centre[index] : -centre[index];
    }
    return (a2_residual){squares, magnitudes, product, with_signs};
}

#define ARGUMENTS (vector, centre, dimensions)
WIDENED(a2_residual, a2_residual_of, (const float *vector, const float *centre, size_t dimensions), residual_of ARGUMENTS)
#undef ARGUMENTS

typedef uint8_t row_bytes __attribute__((vector_size(32), aligned(1)));
typedef uint16_t row_pairs __attribute__((vector_size(32), aligned(1)));

// Adds the levels that 32 halves of bytes select. One shuffle does that, as in the fast scan of André et al. (2015).
INLINED void plain_add_levels(row_bytes *sums, const uint8_t *levels, const row_bytes *halves) {
#if defined(__aarch64__)
    for (int start = 0; start < 32; start += 16) {
        uint8_t *own = (uint8_t *)sums + start;
        vst1q_u8(own, vld1q_u8(own) + vqtbl1q_u8(vld1q_u8(levels), vld1q_u8((const uint8_t *)halves + start)));
    }
#else
    for (int index = 0; index < 32; index++) (*sums)[index] += levels[(*halves)[index]];
#endif
}

#define NEAR_CODES(name, add_levels) \
    size_t name( \
        const uint8_t *blocks, size_t count, size_t rows, const uint8_t *levels, a2_code_bound bound, \
        uint32_t *found) { \
        size_t found_count = 0; \
        for (size_t first = 0; first < count; first += a2_block_codes) { \
            row_pairs sums[2] = {{0}, {0}}; \
            for (size_t row = 0; row < rows; row += 2, blocks += 64) { \
                __builtin_prefetch(blocks + 2048); \
                /* Four levels fit a byte. */ \
                row_bytes part = {0}; \
                _Pragma("unroll") for (int half = 0; half < 4; half++) { \
                    row_bytes halves = ((const row_bytes *)blocks)[half / 2] >> half % 2 * 4 & 15; \
                    add_levels(&part, levels + 32 * row + 16 * half, &halves); \
                } \
                sums[0] += (row_pairs)part & 255; \
                sums[1] += (row_pairs)part >> 8; \
            } \
            uint16_t totals[a2_block_codes]; \
            float factors[2][a2_block_codes]; \
            memcpy(totals, sums, sizeof totals); \
            memcpy(factors, blocks, sizeof factors); \
            for (size_t line = 0; line < sizeof factors; line += 64) __builtin_prefetch(blocks + line + 2048); \
            blocks += sizeof factors; \
            uint32_t near = 0; \
            for (int index = 0; index < a2_block_codes; index++) { \
                float lowest = factors[1][index] + factors[0][index] * (bound.intercept + bound.slope * totals[index]); \
                near |= (uint32_t)!(lowest > bound.limit) << index; \
            } \
            for (; near != 0 && first + __builtin_ctz(near) < count; near &= near - 1) { \
                found[found_count++] = (uint32_t)(first + __builtin_ctz(near)); \
            } \
        } \
        return found_count; \
    }

static NEAR_CODES(plain_near_codes, plain_add_levels)

#if defined(__x86_64__)
__attribute__((target("avx2"))) INLINED void wide_add_levels(
    row_bytes *sums, const uint8_t *levels, const row_bytes *halves) {
    __m256i table = _mm256_broadcastsi128_si256(_mm_loadu_si128((const __m128i *)levels));
    *sums += (row_bytes)_mm256_shuffle_epi8(table, (__m256i)*halves);
}

__attribute__((target("avx2"))) static NEAR_CODES(wide_near_codes, wide_add_levels)
#endif

size_t a2_near_codes(
    const uint8_t *blocks, size_t count, size_t rows, const uint8_t *levels, a2_code_bound bound, uint32_t *found) {
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2")) return wide_near_codes(blocks, count, rows, levels, bound, found);
#endif
    return plain_near_codes(blocks, count, rows, levels, bound, found);
}
