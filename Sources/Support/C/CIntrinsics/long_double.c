// C's long double, which Swift has only on x86. Values cross to Swift as bytes.
#include "CIntrinsics.h"

#include <float.h>
#include <stdio.h>

_Static_assert(sizeof(long double) <= sizeof(a2_long_double), "a long double must fit its container");
_Static_assert(LDBL_MANT_DIG >= 64, "INCRBYFLOAT prints 17 decimals, which needs more precision than a double has");

typedef union {
    long double number;
    a2_long_double bytes;
} conversion;

static a2_long_double pack(long double number) { return (conversion){.number = number}.bytes; }

static long double unpack(a2_long_double bytes) { return (conversion){.bytes = bytes}.number; }

a2_long_double a2_long_double_from(double value) { return pack(value); }

a2_long_double a2_long_double_max(void) { return pack(LDBL_MAX); }

a2_long_double a2_long_double_add(a2_long_double left, a2_long_double right) {
    return pack(unpack(left) + unpack(right));
}

a2_long_double a2_long_double_negate(a2_long_double value) { return pack(-unpack(value)); }

bool a2_long_double_is_equal(a2_long_double left, a2_long_double right) { return unpack(left) == unpack(right); }

bool a2_long_double_is_less(a2_long_double left, a2_long_double right) { return unpack(left) < unpack(right); }

bool a2_long_double_is_finite(a2_long_double value) { return isfinite(unpack(value)); }

bool a2_long_double_parse(const char *text, a2_long_double *value) {
    char *end;
    long double number = strtold(text, &end);
    *value = pack(number);
    return end != text && *end == 0 && !isnan(number);
}

size_t a2_long_double_print(a2_long_double value, void *text, size_t capacity) {
    int length = snprintf(text, capacity, "%.17Lf", unpack(value));
    return length < 0 ? 0 : (size_t)length;
}
