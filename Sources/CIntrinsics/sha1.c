// SHA-1 (FIPS 180-4): the name by which Redis' clients call a script. Nothing here relies on its strength.
#include "CIntrinsics.h"

static uint32_t rotated(uint32_t word, int bits) { return word << bits | word >> (32 - bits); }

static void take_block(uint32_t *state, const uint8_t *block) {
    uint32_t words[80];
    for (int index = 0; index < 16; index++) {
        words[index] = (uint32_t)block[index * 4] << 24 | (uint32_t)block[index * 4 + 1] << 16 |
                       (uint32_t)block[index * 4 + 2] << 8 | block[index * 4 + 3];
    }
    for (int index = 16; index < 80; index++) {
        words[index] = rotated(words[index - 3] ^ words[index - 8] ^ words[index - 14] ^ words[index - 16], 1);
    }
    uint32_t a = state[0], b = state[1], c = state[2], d = state[3], e = state[4];
    for (int index = 0; index < 80; index++) {
        uint32_t mixed;
        if (index < 20) {
            mixed = ((b & c) | (~b & d)) + 0x5A827999u;
        } else if (index < 40) {
            mixed = (b ^ c ^ d) + 0x6ED9EBA1u;
        } else if (index < 60) {
            mixed = ((b & c) | (b & d) | (c & d)) + 0x8F1BBCDCu;
        } else {
            mixed = (b ^ c ^ d) + 0xCA62C1D6u;
        }
        uint32_t next = rotated(a, 5) + mixed + e + words[index];
        e = d;
        d = c;
        c = rotated(b, 30);
        b = a;
        a = next;
    }
    state[0] += a;
    state[1] += b;
    state[2] += c;
    state[3] += d;
    state[4] += e;
}

void a2_sha1(const void *bytes, size_t count, uint8_t *sum) {
    uint32_t state[5] = {0x67452301u, 0xEFCDAB89u, 0x98BADCFEu, 0x10325476u, 0xC3D2E1F0u};
    const uint8_t *at = bytes;
    size_t left = count;
    for (; left >= 64; left -= 64, at += 64) take_block(state, at);
    uint8_t last[128] = {0};
    memcpy(last, at, left);
    last[left] = 0x80;
    size_t length = left < 56 ? 64 : 128;
    uint64_t bits = (uint64_t)count * 8;
    for (int index = 0; index < 8; index++) last[length - 1 - index] = (uint8_t)(bits >> (8 * index));
    take_block(state, last);
    if (length == 128) take_block(state, last + 64);
    for (int index = 0; index < 20; index++) sum[index] = (uint8_t)(state[index / 4] >> (24 - 8 * (index % 4)));
}
