// CRC32C (Castagnoli, reflected polynomial 0x82F63B78): the checksum of every frame,
// log batch and snapshot block. Eight bytes at a time, by instruction or by tables.
#include "CIntrinsics.h"

static uint32_t tables[8][256];

__attribute__((constructor)) static void make_tables(void) {
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ (0x82F63B78u & (0u - (crc & 1u)));
        tables[0][byte] = crc;
    }
    for (uint32_t byte = 0; byte < 256; byte++)
        for (int slice = 1; slice < 8; slice++)
            tables[slice][byte] = (tables[slice - 1][byte] >> 8) ^ tables[0][tables[slice - 1][byte] & 0xFF];
}

uint32_t a2_crc32c_portable(uint32_t crc, const void *bytes, size_t count) {
    const uint8_t *at = bytes;
    crc = ~crc;
    while (count >= 8) {
        uint64_t word;
        memcpy(&word, at, 8);
        word ^= crc;
        crc = tables[7][word & 0xFF] ^ tables[6][(word >> 8) & 0xFF] ^ tables[5][(word >> 16) & 0xFF] ^
              tables[4][(word >> 24) & 0xFF] ^ tables[3][(word >> 32) & 0xFF] ^ tables[2][(word >> 40) & 0xFF] ^
              tables[1][(word >> 48) & 0xFF] ^ tables[0][word >> 56];
        at += 8;
        count -= 8;
    }
    while (count--) crc = (crc >> 8) ^ tables[0][(crc ^ *at++) & 0xFF];
    return ~crc;
}

#if defined(__x86_64__)

#define WITH_INSTRUCTION __attribute__((target("sse4.2")))
#define STEP_8 __builtin_ia32_crc32di
#define STEP_4 __builtin_ia32_crc32si
#define STEP_2 __builtin_ia32_crc32hi
#define STEP_1 __builtin_ia32_crc32qi

static int finds_instruction(void) {
    __builtin_cpu_init();
    return __builtin_cpu_supports("sse4.2");
}

#elif defined(__aarch64__)

#include <sys/auxv.h>

#define WITH_INSTRUCTION __attribute__((target("crc")))
#define STEP_8 __builtin_arm_crc32cd
#define STEP_4 __builtin_arm_crc32cw
#define STEP_2 __builtin_arm_crc32ch
#define STEP_1 __builtin_arm_crc32cb

// The instruction is optional before ARMv8.1.
static int finds_instruction(void) { return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0; }

#endif

#ifdef WITH_INSTRUCTION

// The instruction takes three cycles, but one can begin in each. So three stripes of the input are summed side by side.
enum { stripe_bytes = 256 };

static int has_instruction;
// The effect of a stripe of zeros on each byte of the state. The checksum is linear, so this joins the sums of two stripes.
static uint32_t after_stripe[4][256];

WITH_INSTRUCTION static void make_stripe_tables(void) {
    for (int place = 0; place < 4; place++)
        for (uint32_t byte = 1; byte < 256; byte++) {
            uint32_t lowest_bit = byte & -byte;
            uint32_t state = byte << 8 * place;
            if (byte == lowest_bit)
                for (int offset = 0; offset < stripe_bytes; offset += 8) state = (uint32_t)STEP_8(state, 0);
            else
                state = after_stripe[place][lowest_bit] ^ after_stripe[place][byte ^ lowest_bit];
            after_stripe[place][byte] = state;
        }
}

__attribute__((constructor)) static void look_for_instruction(void) {
    has_instruction = finds_instruction();
    if (has_instruction) make_stripe_tables();
}

static inline uint32_t skip_stripe(uint64_t state) {
    return after_stripe[0][state & 0xFF] ^ after_stripe[1][state >> 8 & 0xFF] ^ after_stripe[2][state >> 16 & 0xFF] ^
           after_stripe[3][state >> 24 & 0xFF];
}

static inline uint64_t word_at(const uint8_t *at) {
    uint64_t word;
    memcpy(&word, at, 8);
    return word;
}

WITH_INSTRUCTION static uint32_t by_instruction(uint32_t crc, const void *bytes, size_t count) {
    const uint8_t *at = bytes;
    uint64_t state = (uint32_t)~crc;
    for (; count >= 3 * stripe_bytes; at += 3 * stripe_bytes, count -= 3 * stripe_bytes) {
        uint64_t second = 0, third = 0;
        for (int offset = 0; offset < stripe_bytes; offset += 8) {
            state = STEP_8(state, word_at(at + offset));
            second = STEP_8(second, word_at(at + stripe_bytes + offset));
            third = STEP_8(third, word_at(at + 2 * stripe_bytes + offset));
        }
        state = skip_stripe(skip_stripe(state) ^ second) ^ third;
    }
    for (; count >= 8; at += 8, count -= 8) state = STEP_8(state, word_at(at));
    // Each step depends on the previous one, so use as few as possible.
    uint32_t rest = (uint32_t)state;
    if (count & 4) {
        uint32_t word;
        memcpy(&word, at, 4);
        rest = STEP_4(rest, word);
        at += 4;
    }
    if (count & 2) {
        uint16_t word;
        memcpy(&word, at, 2);
        rest = STEP_2(rest, word);
        at += 2;
    }
    if (count & 1) rest = STEP_1(rest, *at);
    return ~rest;
}

#endif

uint32_t a2_crc32c(uint32_t crc, const void *bytes, size_t count) {
#ifdef WITH_INSTRUCTION
    if (has_instruction) return by_instruction(crc, bytes, count);
#endif
    return a2_crc32c_portable(crc, bytes, count);
}
