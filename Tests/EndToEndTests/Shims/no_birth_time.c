// Hides the birth time of files, as some file systems do. A node then cannot tell a copy of its directory from the original.
#include <errno.h>

int statx(int directory, const char *path, int flags, unsigned mask, void *status) {
    (void)directory, (void)path, (void)flags, (void)mask, (void)status;
    errno = ENOSYS;
    return -1;
}
