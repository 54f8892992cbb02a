// The handler of fatal signals. It writes the facts without the heap first, and only then lets Swift explain them.
#define _GNU_SOURCE
#include "CLinux.h"

#include <dlfcn.h>
#include <elf.h>
#include <execinfo.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

enum { frames_max = 40, handler_frames = 2, handler_stack_bytes = 256 << 10, follow_up_seconds = 5 };

static a2_crash_plan plan;
static atomic_bool is_installed;
static atomic_int crashed_thread;
static int fatal_signal;
static char note[8192];

static void end_process(void) {
    if (strstr(note, "\nrepeated ")) _exit(plan.repeated_status);
    signal(fatal_signal, SIG_DFL);
    raise(fatal_signal);
    _exit(128 + fatal_signal);
}

// The follow-up has hung or crashed, so the log lacks the facts.
static void give_up(int signal) {
    (void)signal;
    (void)!write(STDERR_FILENO, note, strlen(note));
    end_process();
}

static void keep_note(void) {
    int file = plan.path[0] ? open(plan.path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600) : -1;
    if (file < 0) return;
    (void)!write(file, note, strlen(note));
    close(file);
}

static void handle(int number, siginfo_t *info, void *context) {
    (void)context;
    int first = 0;
    if (!atomic_compare_exchange_strong(&crashed_thread, &first, gettid())) {
        if (first == gettid()) give_up(number);
        for (;;) pause();
    }
    fatal_signal = number;
    signal(SIGALRM, give_up);
    alarm(follow_up_seconds);

    char thread[17] = "";
    prctl(PR_GET_NAME, thread);
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    char *end = note;
    end += sprintf(end, "time %lld\n", now.tv_sec * 1000LL + now.tv_nsec / 1000000);
    end += sprintf(end, "signal SIG%s\nthread %s\n", sigabbrev_np(number), thread);
    // The thread's activity is not the cause of a signal from another process.
    if (info->si_code <= 0 && info->si_pid != getpid()) {
        sprintf(end, "sender %d\n", info->si_pid);
    } else {
        plan.describe(end, plan.previous_culprit, plan.commands);
    }
    // The walk of a damaged stack can crash too.
    keep_note();
    void *frames[frames_max];
    int count = backtrace(frames, frames_max);
    plan.follow_up(note, frames + handler_frames, count > handler_frames ? count - handler_frames : 0);
    end_process();
}

void a2_crash_install(a2_crash_plan new_plan) {
    plan = new_plan;
    // The first call loads a library.
    void *frame;
    backtrace(&frame, 1);
    is_installed = 1;
    a2_crash_prepare_thread();
    struct sigaction action = {.sa_sigaction = handle, .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER};
    const int numbers[] = {SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV};
    for (size_t index = 0; index < sizeof numbers / sizeof *numbers; index++) sigaction(numbers[index], &action, NULL);
}

static _Thread_local void *handler_stack;

void a2_crash_prepare_thread(void) {
    if (!is_installed || handler_stack) return;
    void *stack = mmap(NULL, handler_stack_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (stack == MAP_FAILED) return;
    handler_stack = stack;
    sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = handler_stack_bytes}, NULL);
}

void a2_crash_release_thread(void) {
    if (!handler_stack) return;
    sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    munmap(handler_stack, handler_stack_bytes);
    handler_stack = NULL;
}

// The mapping is never removed, because only a crash asks for it.
static const char *own_executable(void) {
    static const char *image;
    if (image) return image;
    struct stat status;
    int file = open("/proc/self/exe", O_RDONLY | O_CLOEXEC);
    if (file < 0) return NULL;
    void *mapped = fstat(file, &status) == 0 ? mmap(NULL, status.st_size, PROT_READ, MAP_PRIVATE, file, 0) : MAP_FAILED;
    close(file);
    return image = mapped == MAP_FAILED ? NULL : mapped;
}

// dladdr knows only the exported symbols, and the executable exports none.
static const char *own_function(size_t offset) {
    const char *image = own_executable();
    if (!image) return NULL;
    const Elf64_Ehdr *header = (const Elf64_Ehdr *)image;
    const Elf64_Shdr *sections = (const Elf64_Shdr *)(image + header->e_shoff);
    for (const Elf64_Shdr *section = sections; section < sections + header->e_shnum; section++) {
        if (section->sh_type != SHT_SYMTAB) continue;
        const Elf64_Sym *symbol = (const Elf64_Sym *)(image + section->sh_offset);
        for (size_t left = section->sh_size / sizeof *symbol; left > 0; left--, symbol++) {
            if (ELF64_ST_TYPE(symbol->st_info) != STT_FUNC || offset - symbol->st_value >= symbol->st_size) continue;
            return image + sections[section->sh_link].sh_offset + symbol->st_name;
        }
    }
    return NULL;
}

extern char *swift_demangle(const char *, size_t, char *, size_t *, uint32_t);

void a2_describe_address(const void *address, char *text, size_t capacity) {
    Dl_info place, own;
    if (!dladdr(address, &place) || !place.dli_fname) {
        snprintf(text, capacity, "%p", address);
        return;
    }
    size_t offset = (size_t)((const char *)address - (const char *)place.dli_fbase);
    int is_own = dladdr((void *)getauxval(AT_PHDR), &own) && own.dli_fbase == place.dli_fbase;
    // A return address can be just past the end of its function.
    const char *name = is_own ? own_function(offset - 1) : place.dli_sname;
    char *demangled = name ? swift_demangle(name, strlen(name), NULL, NULL, 0) : NULL;
    if (demangled) name = demangled;
    snprintf(text, capacity, "%s+0x%zx%s%s", basename(place.dli_fname), offset, name ? " " : "", name ? name : "");
    free(demangled);
}
