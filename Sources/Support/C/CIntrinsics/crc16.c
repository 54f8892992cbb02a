// CRC16-CCITT (XMODEM, polynomial 0x1021): the hash slot of every key. Eight bytes at a time, by tables.
#include "CIntrinsics.h"

// Table k holds the CRC of a byte followed by k zero bytes.
static uint16_t tables[8][256];

__attribute__((constructor)) static void make_tables(void) {
    for (int byte = 0; byte < 256; byte++) {
        uint16_t crc = (uint16_t)(byte << 8);
        for (int bit = 0; bit < 8; bit++) crc = (uint16_t)(crc & 0x8000 ? crc << 1 ^ 0x1021 : crc << 1);
        tables[0][byte] = crc;
    }
    for (int slice = 1; slice < 8; slice++)
        for (int byte = 0; byte < 256; byte++)
            tables[slice][byte] = (uint16_t)(tables[slice - 1][byte] << 8) ^ tables[0][tables[slice - 1][byte] >> 8];
}

uint16_t a2_crc16(const void *bytes, size_t count) {
    const uint8_t *at = bytes;
    size_t crc = 0;
    for (; count >= 8; at += 8, count -= 8)
        crc = tables[7][crc >> 8 ^ at[0]] ^ tables[6][(crc & 0xFF) ^ at[1]] ^ tables[5][at[2]] ^ tables[4][at[3]] ^
              tables[3][at[4]] ^ tables[2][at[5]] ^ tables[1][at[6]] ^ tables[0][at[7]];
    if (count & 4) {
        crc = tables[3][crc >> 8 ^ at[0]] ^ tables[2][(crc & 0xFF) ^ at[1]] ^ tables[1][at[2]] ^ tables[0][at[3]];
        at += 4;
    }
    if (count & 2) {
        crc = tables[1][crc >> 8 ^ at[0]] ^ tables[0][(crc & 0xFF) ^ at[1]];
        at += 2;
    }
    if (count & 1) crc = (crc & 0xFF) << 8 ^ tables[0][crc >> 8 ^ at[0]];
    return (uint16_t)crc;
}
