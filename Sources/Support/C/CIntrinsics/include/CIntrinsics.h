// Primitives that the pure core needs and Swift lacks: prefetch, trigonometry, the CRC32C instruction, memory
// comparison, fallible allocation, long double. No system calls, no state.
#pragma once

#include <math.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

static inline void a2_prefetch_read(const void *_Nonnull address) { __builtin_prefetch(address, 0, 3); }

static inline void a2_prefetch_write(const void *_Nonnull address) { __builtin_prefetch(address, 1, 3); }

// For spin loops.
static inline void a2_pause(void) {
#if defined(__x86_64__)
    __builtin_ia32_pause();
#elif defined(__aarch64__)
    // Most cores run `yield` as no operation, so it would not slow the loop.
    __asm__ volatile("isb");
#endif
}

static inline int a2_memory_compare(const void *_Nonnull left, const void *_Nonnull right, size_t count) {
    return memcmp(left, right, count);
}

static inline const void *_Nullable a2_memory_find(const void *_Nonnull haystack, int byte, size_t count) {
    return memchr(haystack, byte, count);
}

static inline void a2_memory_move(void *_Nonnull to, const void *_Nonnull from, size_t count) {
    memmove(to, from, count);
}

static inline void a2_memory_copy(void *_Nonnull to, const void *_Nonnull from, size_t count) {
    memcpy(to, from, count);
}

// Swift's allocator aborts when out of memory; these return null.
static inline void *_Nullable a2_memory_allocate(size_t count) { return malloc(count); }

static inline void *_Nullable a2_memory_resize(void *_Nonnull bytes, size_t count) { return realloc(bytes, count); }

static inline void a2_memory_free(void *_Nonnull bytes) { free(bytes); }

static inline void a2_memory_zero(void *_Nonnull to, size_t count) { memset(to, 0, count); }

static inline double a2_sine(double angle) { return sin(angle); }

static inline double a2_cosine(double angle) { return cos(angle); }

static inline double a2_arc_sine(double sine) { return asin(sine); }

static inline double a2_logarithm(double value) { return log(value); }

static inline double a2_binary_logarithm(double value) { return log2(value); }

static inline double a2_power(double base, double exponent) { return pow(base, exponent); }

static inline double a2_exponential(double value) { return exp(value); }

// The bytes of a long double. Some may be padding, so compare values only with the functions below.
typedef struct {
    uint64_t low, high;
} a2_long_double;

a2_long_double a2_long_double_from(double value);
a2_long_double a2_long_double_max(void);
a2_long_double a2_long_double_add(a2_long_double left, a2_long_double right);
a2_long_double a2_long_double_negate(a2_long_double value);
bool a2_long_double_is_equal(a2_long_double left, a2_long_double right);
bool a2_long_double_is_less(a2_long_double left, a2_long_double right);
bool a2_long_double_is_finite(a2_long_double value);
// False for NaN, and unless all of `text` is a number.
bool a2_long_double_parse(const char *_Nonnull text, a2_long_double *_Nonnull value);
// Prints 17 decimals and returns their length, or 0 on failure. The text is complete if that is less than `capacity`.
size_t a2_long_double_print(a2_long_double value, void *_Nonnull text, size_t capacity);

// CRC32C of `count` bytes, continuing from `crc` (pass 0 to start). Uses the processor's
// instruction where it exists, tables where it does not; both give the same result.
uint32_t a2_crc32c(uint32_t crc, const void *_Nonnull bytes, size_t count);

// The table version, so that a test can compare the two.
uint32_t a2_crc32c_portable(uint32_t crc, const void *_Nonnull bytes, size_t count);

// CRC16-CCITT (XMODEM) of `count` bytes.
uint16_t a2_crc16(const void *_Nonnull bytes, size_t count);

// The first occurrence of `needle`, in linear time.
const void *_Nullable a2_memory_search(
    const void *_Nonnull haystack, size_t count, const void *_Nonnull needle, size_t needle_count);

// Sums over the components of `vector - centre`. The last is the inner product of their signs with the centre.
typedef struct {
    float squares, magnitudes, product_with_centre, centre_with_signs;
} a2_residual;

a2_residual a2_residual_of(const float *_Nonnull vector, const float *_Nonnull centre, size_t dimensions);

// Codes are stored in blocks of this many. A block has a row of 32 bytes for every eight dimensions, then 32 scales and
// 32 offsets as floats. A row has the first 16 codes in its even bytes, and the others in its odd ones.
enum { a2_block_codes = 32 };

// A line over the sum of a code: each half of each of its bytes selects one of 16 levels, and these add up.
typedef struct {
    float intercept, slope, limit;
} a2_code_bound;

// Lists the codes for which `offset + scale * (intercept + slope * sum)` is not above the limit, and returns their number.
// `levels` has 32 bytes below 64 for each row, and no sum may pass 16 bits. The number of rows is even.
size_t a2_near_codes(
    const uint8_t *_Nonnull blocks, size_t count, size_t rows, const uint8_t *_Nonnull levels, a2_code_bound bound,
    uint32_t *_Nonnull found);

// The simulated process that the calling thread is running, if any.
void *_Nullable *_Nonnull a2_simulation_hooks(void);

// ThreadSanitizer annotations for locks that it cannot see. Linked only in its build.
extern void __tsan_acquire(void *_Nonnull address);
extern void __tsan_release(void *_Nonnull address);
static inline void a2_sanitizer_acquire(void *_Nonnull address) { __tsan_acquire(address); }
static inline void a2_sanitizer_release(void *_Nonnull address) { __tsan_release(address); }

// These also let it find locks that are taken in different orders.
extern void __tsan_mutex_pre_lock(const void *_Nonnull address, unsigned flags);
extern void __tsan_mutex_post_lock(const void *_Nonnull address, unsigned flags, int recursion);
extern int __tsan_mutex_pre_unlock(const void *_Nonnull address, unsigned flags);
extern void __tsan_mutex_post_unlock(const void *_Nonnull address, unsigned flags);
static inline void a2_sanitizer_locked(const void *_Nonnull address, _Bool may_wait) {
    const unsigned try_lock_flag = 1 << 4, flags = may_wait ? 0 : try_lock_flag;
    __tsan_mutex_pre_lock(address, flags);
    __tsan_mutex_post_lock(address, flags, 0);
}
static inline void a2_sanitizer_unlocking(const void *_Nonnull address) {
    __tsan_mutex_pre_unlock(address, 0);
    __tsan_mutex_post_unlock(address, 0);
}

// The calling thread's count of visited table buckets. Only debug builds count, for tests.
size_t *_Nonnull a2_visits(void);

// The calling thread's observer of violated invariants. Only tests set one.
void *_Nullable *_Nonnull a2_invariant_observer(void);

// A thread's current command, frame, key and keyspace, for the note of a crash. A field is zero while it does not apply.
typedef struct {
    // The index of the command's row, plus one.
    size_t command;
    const char *_Nullable keyspace;
    uint64_t frame_stamp;
    size_t frame_partition;
    const uint8_t *_Nullable records;
    size_t records_count;
    const uint8_t *_Nullable key;
    size_t key_count;
    size_t key_database;
    // The place of a violated invariant.
    const uint8_t *_Nullable file;
    size_t line;
} a2_activity;

static inline a2_activity *_Nonnull a2_current_activity(void) {
    extern _Thread_local a2_activity a2_thread_activity __attribute__((tls_model("initial-exec")));
    return &a2_thread_activity;
}

// Writes the lines of `CrashNote` for the calling thread's activity, and allocates nothing. `previous_culprit` is the
// field "culprit" of the last crash, or empty. `commands` has the names of the rows.
#define A2_ACTIVITY_TEXT_BYTES_MAX 4096
void a2_describe_activity(
    char *_Nonnull text, const char *_Nonnull previous_culprit, const char *_Nonnull const *_Nonnull commands);
