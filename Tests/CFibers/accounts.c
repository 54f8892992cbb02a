// Replaces malloc in the test programs, in order to charge each block to the simulated process that allocates it.
#include "CFibers.h"

#include <errno.h>
#include <malloc.h>
#include <stdint.h>

static _Thread_local __attribute__((tls_model("initial-exec"))) struct a2_account *current;

struct a2_account *a2_account_exchange(struct a2_account *account) {
    struct a2_account *former = current;
    current = account;
    return former;
}

void a2_account_add(struct a2_account *account, long bytes) {
    account->bytes += bytes;
    if (account->bytes > account->peak_bytes) account->peak_bytes = account->bytes;
}

// A sanitizer has a malloc of its own.
#if !__has_feature(address_sanitizer) && !__has_feature(thread_sanitizer)

extern void *__libc_malloc(size_t);
extern void *__libc_calloc(size_t, size_t);
extern void *__libc_realloc(void *, size_t);
extern void *__libc_memalign(size_t, size_t);
extern void __libc_free(void *);

// The usable size of glibc's blocks depends on the state of the heap. Swift takes the capacity of an array from it, so
// a node's memory, and with it the moment of an eviction, would differ between two runs of one seed. Each block
// therefore follows a header with a size that depends only on the request.
struct header {
    size_t usable_bytes;
    // From the start of glibc's block.
    size_t offset_bytes;
};

static struct header *header_of(void *block) { return (struct header *)block - 1; }

// The size that glibc usually gives a request. An impossible request stays impossible.
static size_t rounded(size_t bytes) {
    if (bytes > PTRDIFF_MAX) return PTRDIFF_MAX;
    return bytes <= 24 ? 24 : ((bytes + 7) & ~(size_t)15) + 8;
}

static void *charged(char *start, size_t offset_bytes, size_t usable_bytes) {
    if (!start) return NULL;
    *header_of(start + offset_bytes) = (struct header){usable_bytes, offset_bytes};
    if (current) a2_account_add(current, (long)usable_bytes);
    return start + offset_bytes;
}

size_t malloc_usable_size(void *block) { return block ? header_of(block)->usable_bytes : 0; }

void *malloc(size_t bytes) {
    return charged(__libc_malloc(sizeof(struct header) + rounded(bytes)), sizeof(struct header), rounded(bytes));
}

void *calloc(size_t count, size_t bytes) {
    if (__builtin_mul_overflow(count, bytes, &bytes)) bytes = SIZE_MAX;
    return charged(__libc_calloc(1, sizeof(struct header) + rounded(bytes)), sizeof(struct header), rounded(bytes));
}

void *memalign(size_t alignment, size_t bytes) {
    if (alignment <= sizeof(struct header)) return malloc(bytes);
    return charged(__libc_memalign(alignment, alignment + rounded(bytes)), alignment, rounded(bytes));
}

void *aligned_alloc(size_t alignment, size_t bytes) { return memalign(alignment, bytes); }

int posix_memalign(void **block, size_t alignment, size_t bytes) {
    *block = memalign(alignment, bytes);
    return *block ? 0 : ENOMEM;
}

void *realloc(void *block, size_t bytes) {
    if (!block) return malloc(bytes);
    struct header former = *header_of(block);
    char *start = __libc_realloc((char *)block - former.offset_bytes, former.offset_bytes + rounded(bytes));
    if (current && start) a2_account_add(current, -(long)former.usable_bytes);
    return charged(start, former.offset_bytes, rounded(bytes));
}

void free(void *block) {
    if (!block) return;
    if (current) a2_account_add(current, -(long)header_of(block)->usable_bytes);
    __libc_free((char *)block - header_of(block)->offset_bytes);
}

#endif
