// A kernel with pages of PAGE_BYTES, put under a process by LD_PRELOAD: MADV_DONTNEED needs the start of a page, and
// erases every page that the range touches.
#define _GNU_SOURCE
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

extern long __sysconf(int name);

long sysconf(int name) { return name == _SC_PAGESIZE ? atol(getenv("PAGE_BYTES")) : __sysconf(name); }

int madvise(void *base, size_t bytes, int advice) {
    size_t mask = advice == MADV_DONTNEED ? sysconf(_SC_PAGESIZE) - 1 : 0;
    if ((uintptr_t)base & mask) {
        errno = EINVAL;
        return -1;
    }
    return syscall(SYS_madvise, base, (bytes + mask) & ~mask, advice);
}
