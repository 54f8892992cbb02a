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
#define INLINED static inline __attribute__((always_inline))

const void *a2_memory_search(const void *haystack, size_t count, const void *needle, size_t needle_count) {
    return memmem(haystack, count, needle, needle_count);
}

INLINED a2_residual residual_of(const float *vector, const float *centre, size_t dimensions) {
#pragma clang fp reassociate(on)
    float squares = 0, magnitudes = 0, product = 0;
    // Magnitudes order as their bits do, and a maximum of integers vectorizes.
    int32_t largest = 0;
    for (size_t index = 0; index < dimensions; index++) {
        float difference = vector[index] - centre[index], magnitude = fabsf(difference);
        int32_t bits;
        memcpy(&bits, &magnitude, sizeof bits);
        squares += difference * difference;
        magnitudes += magnitude;
        product += difference * centre[index];
        largest = bits > largest ? bits : largest;
    }
    a2_residual residual = {squares, magnitudes, 0, product};
    memcpy(&residual.largest_magnitude, &largest, sizeof largest);
    return residual;
}

#define ARGUMENTS (vector, centre, dimensions)
WIDENED(a2_residual, a2_residual_of, (const float *vector, const float *centre, size_t dimensions), residual_of ARGUMENTS)
#undef ARGUMENTS

INLINED void bit_planes(
    const float *vector, const float *centre, size_t dimensions, float step, int plane_count, uint64_t *planes) {
    size_t words = (dimensions + 63) / 64;
    float scale = 1 / step, half = 1 << (plane_count - 1), top = 2 * half - 1;
    for (size_t word = 0; word < words; word++, vector += 64, centre += 64) {
        uint64_t levels[8] = {0};
        size_t count = dimensions - 64 * word < 64 ? dimensions - 64 * word : 64;
        for (size_t index = 0; index < count; index++) {
            float level = (vector[index] - centre[index]) * scale + half;
            level = level > 0 ? level : 0;
            ((uint8_t *)levels)[index] = (uint8_t)(int32_t)(level < top ? level : top);
        }
        // The order of the bits is arbitrary, since codes and planes share it.
        for (int plane = 0; plane < plane_count; plane++) {
            uint64_t bits = 0;
            for (int group = 0; group < 8; group++) bits |= (levels[group] >> plane & 0x0101010101010101) << group;
            planes[word * plane_count + plane] = bits;
        }
    }
}

#define ARGUMENTS (vector, centre, dimensions, step, plane_count, planes)
WIDENED(
    void, a2_bit_planes,
    (const float *vector, const float *centre, size_t dimensions, float step, int plane_count, uint64_t *planes),
    bit_planes ARGUMENTS)
#undef ARGUMENTS

static int64_t plain_distance(const uint64_t *code, size_t words, const uint64_t *planes) {
    int64_t sum = 0;
    for (size_t index = 0; index < 4 * words; index++) {
        sum += __builtin_popcountll(code[index / 4] ^ planes[index]) << index % 4;
    }
    return sum;
}

#define NEAR_CODES(name, distance) \
    size_t name( \
        const uint64_t *codes, const float *factors, size_t count, size_t words, const uint64_t *planes, \
        a2_code_bound bound, uint32_t *found) { \
        size_t found_count = 0; \
        for (size_t index = 0; index < count; index++, codes += words, factors += 2) { \
            float line = bound.intercept + bound.slope * distance(codes, words, planes); \
            found[found_count] = (uint32_t)index; \
            found_count += !(factors[1] + factors[0] * line > bound.limit); \
        } \
        return found_count; \
    }

static NEAR_CODES(plain_near_codes, plain_distance)

#if defined(__x86_64__)
// Each lane has one plane, and a shuffle looks up the number of bits in each half of a byte.
__attribute__((target("avx2"))) INLINED int64_t wide_distance(
    const uint64_t *code, size_t words, const uint64_t *planes) {
    const __m256i halves = _mm256_set1_epi8(15), zero = _mm256_setzero_si256();
    const __m256i counts = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
    __m256i sums = zero;
#pragma clang loop unroll(disable)
    for (size_t word = 0; word < words; word++) {
        __m256i bits = _mm256_set1_epi64x(code[word]) ^ _mm256_loadu_si256((const __m256i *)planes + word);
        __m256i low = _mm256_shuffle_epi8(counts, bits & halves);
        __m256i high = _mm256_shuffle_epi8(counts, _mm256_srli_epi16(bits, 4) & halves);
        sums += _mm256_sad_epu8(_mm256_add_epi8(low, high), zero);
    }
    sums = _mm256_sllv_epi64(sums, _mm256_setr_epi64x(0, 1, 2, 3));
    __m128i pair = _mm256_castsi256_si128(sums) + _mm256_extracti128_si256(sums, 1);
    return pair[0] + pair[1];
}

__attribute__((target("avx2"))) static NEAR_CODES(wide_near_codes, wide_distance)
#endif

size_t a2_near_codes(
    const uint64_t *codes, const float *factors, size_t count, size_t words, const uint64_t *planes,
    a2_code_bound bound, uint32_t *found) {
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2")) return wide_near_codes(codes, factors, count, words, planes, bound, found);
#endif
    return plain_near_codes(codes, factors, count, words, planes, bound, found);
}
