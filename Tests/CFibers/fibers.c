// Fibers on glibc's contexts, which Swift cannot call.
#include "CFibers.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <ucontext.h>

// Swift's runtime keeps the exclusive accesses in progress in a list for each thread, whose nodes are on the stack.
// These functions, with which it switches tasks, give each fiber a list of its own.
extern void swift_task_enterThreadLocalContext(void *accesses);
extern void swift_task_exitThreadLocalContext(void *accesses);

enum { GUARD_BYTES = 64 << 10 };

struct a2_fiber {
    ucontext_t own, caller;
    void *accesses[2];
};

struct a2_fiber *a2_fiber_create(size_t stack_bytes, void (*body)(void *), void *argument) {
    struct a2_fiber *fiber = calloc(1, sizeof *fiber);
    size_t bytes = stack_bytes + GUARD_BYTES;
    void *stack = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (!fiber || stack == MAP_FAILED || mprotect(stack, GUARD_BYTES, PROT_NONE) || getcontext(&fiber->own)) abort();
    fiber->own.uc_stack = (stack_t){.ss_sp = stack, .ss_size = bytes};
    fiber->own.uc_link = &fiber->caller;
    makecontext(&fiber->own, (void (*)(void))body, 1, argument);
    return fiber;
}

void a2_fiber_resume(struct a2_fiber *fiber) {
    swift_task_enterThreadLocalContext(fiber->accesses);
    swapcontext(&fiber->caller, &fiber->own);
    swift_task_exitThreadLocalContext(fiber->accesses);
}

void a2_fiber_suspend(struct a2_fiber *fiber) { swapcontext(&fiber->own, &fiber->caller); }

void a2_fiber_destroy(struct a2_fiber *fiber) {
    munmap(fiber->own.uc_stack.ss_sp, fiber->own.uc_stack.ss_size);
    free(fiber);
}
