// A disk that stands still, put under a process by LD_PRELOAD: while the file named by STILL_DISK_WHILE is there, nothing
// is written to the node's identity; while the one named by STILL_SYNC_WHILE is there, no sync of data returns.
// While the file named by STILL_TIER_WHILE is there, no read of the tier returns. SLOW_TIER_WHILE makes each take 20 ms.
#define _GNU_SOURCE 1
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/types.h>
#include <unistd.h>

static int is_named(int descriptor, const char *wanted) {
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length < 0) return 0;
    path[length] = 0;
    const char *name = strrchr(path, '/');
    return name && strcmp(name, wanted) == 0;
}

static int is_identity(int descriptor) { return is_named(descriptor, "/identity"); }

static int is_on(const char *variable) {
    const char *path = getenv(variable);
    return path && access(path, F_OK) == 0;
}

int fdatasync(int descriptor) {
    static int (*real)(int);
    if (!real) real = dlsym(RTLD_NEXT, "fdatasync");
    while (is_on("STILL_SYNC_WHILE")) usleep(2000);
    return real(descriptor);
}

ssize_t pwrite(int descriptor, const void *bytes, size_t length, off_t offset) {
    static ssize_t (*real)(int, const void *, size_t, off_t);
    if (!real) real = dlsym(RTLD_NEXT, "pwrite");
    while (is_on("STILL_DISK_WHILE") && is_identity(descriptor)) usleep(2000);
    return real(descriptor, bytes, length, offset);
}

ssize_t pread(int descriptor, void *bytes, size_t length, off_t offset) {
    static ssize_t (*real)(int, void *, size_t, off_t);
    if (!real) real = dlsym(RTLD_NEXT, "pread");
    while (is_on("STILL_TIER_WHILE") && is_named(descriptor, "/values.a2t")) usleep(2000);
    if (is_on("SLOW_TIER_WHILE") && is_named(descriptor, "/values.a2t")) usleep(20000);
    return real(descriptor, bytes, length, offset);
}

// Reads by io_uring cannot be delayed here, so a test of the tier's disk gets a kernel without it.
int io_uring_queue_init(unsigned capacity, void *ring, unsigned flags) {
    if (getenv("STILL_TIER_WHILE") || getenv("SLOW_TIER_WHILE")) return -ENOSYS;
    int (*real)(unsigned, void *, unsigned) = dlsym(RTLD_NEXT, "io_uring_queue_init");
    return real(capacity, ring, flags);
}

ssize_t pread64(int descriptor, void *bytes, size_t length, off64_t offset) {
    return pread(descriptor, bytes, length, offset);
}

ssize_t pwrite64(int descriptor, const void *bytes, size_t length, off64_t offset) {
    return pwrite(descriptor, bytes, length, offset);
}
