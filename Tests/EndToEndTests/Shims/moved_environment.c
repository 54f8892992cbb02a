// A library that sets a variable before the Swift runtime has begun, put under a process by LD_PRELOAD. That moves the
// environment in memory, and the runtime, which looks for the arguments in front of it, finds none. libfaketime does it.
#define _GNU_SOURCE 1
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>

int stat(const char *path, struct stat *result) {
    static int (*real)(const char *, struct stat *);
    if (!real) {
        real = dlsym(RTLD_NEXT, "stat");
        setenv("MOVED_ENVIRONMENT", "1", 1);
    }
    return real(path, result);
}
