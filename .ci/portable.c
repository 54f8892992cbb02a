// Linked into the portable binary by .ci/portable. Debian's static archives call these functions, which glibc 2.34 lacks.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <link.h>
#include <math.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <unistd.h>

int epoll_pwait2(int epoll, struct epoll_event *events, int count, const struct timespec *timeout, const sigset_t *mask) {
    return (int)syscall(SYS_epoll_pwait2, epoll, events, count, timeout, mask, _NSIG / 8);
}

uint32_t arc4random(void) {
    uint32_t value;
    if (getentropy(&value, sizeof value) != 0) abort();
    return value;
}

float hypotf(float x, float y) { return isinf(x) || isinf(y) ? INFINITY : (float)sqrt((double)x * x + (double)y * y); }

struct search {
    ElfW(Addr) address;
    struct dl_find_object *result;
};

static int find_frames(struct dl_phdr_info *object, size_t size, void *context) {
    (void)size;
    struct search *search = context;
    int contains = 0;
    void *frames = NULL;
    for (const ElfW(Phdr) *segment = object->dlpi_phdr; segment < object->dlpi_phdr + object->dlpi_phnum; segment++) {
        ElfW(Addr) start = object->dlpi_addr + segment->p_vaddr;
        if (segment->p_type == PT_LOAD && search->address - start < segment->p_memsz) contains = 1;
        if (segment->p_type == PT_GNU_EH_FRAME) frames = (void *)start;
    }
    if (contains) *search->result = (struct dl_find_object){.dlfo_eh_frame = frames};
    return contains;
}

// The unwinder, by which the errors of Lua scripts travel, reads only the address of the frame table.
int _dl_find_object(void *address, struct dl_find_object *result) {
    return dl_iterate_phdr(find_frames, &(struct search){(ElfW(Addr))address, result}) ? 0 : -1;
}

#if !__GLIBC_PREREQ(2, 38)
// Swift's runtime for a cross build was compiled against a newer glibc. These versions differ only in reading "0b".
long __isoc23_strtol(const char *text, char **end, int base) { return strtol(text, end, base); }
long long __isoc23_strtoll(const char *text, char **end, int base) { return strtoll(text, end, base); }

int __isoc23_sscanf(const char *text, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    int count = vsscanf(text, format, arguments);
    va_end(arguments);
    return count;
}
#endif

// Debian's OpenSSL looks for the system's authorities only where Debian keeps them. The linker's --wrap puts this in its place.
const char *__wrap_X509_get_default_cert_file(void) {
    static const char *const bundles[] = {
        "/etc/ssl/certs/ca-certificates.crt",  // Debian, Ubuntu, Arch, Gentoo
        "/etc/pki/tls/certs/ca-bundle.crt",    // RHEL, Fedora, Amazon Linux
        "/etc/ssl/ca-bundle.pem",              // SUSE
    };
    for (size_t index = 0; index < sizeof bundles / sizeof *bundles; index++) {
        if (access(bundles[index], R_OK) == 0) return bundles[index];
    }
    return "/etc/ssl/cert.pem";
}
