// Replaces malloc in the test programs, in order to charge each block to the simulated process that allocates it.
#include "CFibers.h"

#include <errno.h>
#include <malloc.h>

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

static void *charged(void *block) {
    if (current && block) a2_account_add(current, (long)malloc_usable_size(block));
    return block;
}

void *malloc(size_t bytes) { return charged(__libc_malloc(bytes)); }
void *calloc(size_t count, size_t bytes) { return charged(__libc_calloc(count, bytes)); }
void *memalign(size_t alignment, size_t bytes) { return charged(__libc_memalign(alignment, bytes)); }
void *aligned_alloc(size_t alignment, size_t bytes) { return memalign(alignment, bytes); }

int posix_memalign(void **block, size_t alignment, size_t bytes) {
    *block = memalign(alignment, bytes);
    return *block ? 0 : ENOMEM;
}

void *realloc(void *block, size_t bytes) {
    if (current && block) a2_account_add(current, -(long)malloc_usable_size(block));
    return charged(__libc_realloc(block, bytes));
}

void free(void *block) {
    if (current && block) a2_account_add(current, -(long)malloc_usable_size(block));
    __libc_free(block);
}

#endif
