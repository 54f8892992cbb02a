// Calls into libstemmer and utf8proc.
#include "CText.h"

#include <libstemmer.h>
#include <stdio.h>
#include <utf8proc.h>

a2_stemmer *a2_stemmer_create(const char *language) { return sb_stemmer_new(language, "UTF_8"); }

void a2_stemmer_destroy(a2_stemmer *stemmer) { sb_stemmer_delete(stemmer); }

const uint8_t *a2_stem(a2_stemmer *stemmer, const uint8_t *word, int count, int *stem_count) {
    const sb_symbol *stem = sb_stemmer_stem(stemmer, word, count);
    *stem_count = stem ? sb_stemmer_length(stemmer) : 0;
    return stem;
}

size_t a2_change_case(const uint8_t *text, size_t count, int to_upper, uint8_t *changed, size_t *changed_count) {
    utf8proc_int32_t character;
    utf8proc_ssize_t read = utf8proc_iterate(text, count < 4 ? (utf8proc_ssize_t)count : 4, &character);
    if (read <= 0) {
        changed[0] = text[0];
        *changed_count = 1;
        return 1;
    }
    character = to_upper ? utf8proc_toupper(character) : utf8proc_tolower(character);
    *changed_count = (size_t)utf8proc_encode_char(character, changed);
    return (size_t)read;
}

size_t a2_print_rounded(double value, uint8_t *text) { return (size_t)snprintf((char *)text, 32, "%.12g", value); }
