// Stemming from libstemmer, letter case from utf8proc, and numbers as search prints them.
#pragma once

#include <stddef.h>
#include <stdint.h>

typedef struct sb_stemmer a2_stemmer;

// Null for a language that the library lacks. A stemmer serves one thread at a time.
a2_stemmer *_Nullable a2_stemmer_create(const char *_Nonnull language);
void a2_stemmer_destroy(a2_stemmer *_Nonnull stemmer);
// The result is valid until the next call, and null without memory.
const uint8_t *_Nullable a2_stem(a2_stemmer *_Nonnull stemmer, const uint8_t *_Nonnull word, int count,
                                 int *_Nonnull stem_count);

// Changes the case of the first character, and writes at most four bytes. Returns how many bytes it has read. A byte
// that begins no character of UTF-8 is copied.
size_t a2_change_case(const uint8_t *_Nonnull text, size_t count, int to_upper, uint8_t *_Nonnull changed,
                      size_t *_Nonnull changed_count);

// Prints twelve significant digits into 32 bytes, and returns the length.
size_t a2_print_rounded(double value, uint8_t *_Nonnull text);
