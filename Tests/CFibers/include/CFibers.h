// Fibers: functions with stacks of their own, which take turns on one thread.
#pragma once

#include <stddef.h>

struct a2_fiber;

struct a2_fiber *_Nonnull a2_fiber_create(size_t stack_bytes, void (*_Nonnull body)(void *_Nonnull),
                                          void *_Nonnull argument);
// Returns when the fiber has suspended itself, or its body has returned.
void a2_fiber_resume(struct a2_fiber *_Nonnull fiber);
void a2_fiber_suspend(struct a2_fiber *_Nonnull fiber);
// The fiber must not be running. Its stack is not unwound, so the objects that it refers to are leaked.
void a2_fiber_destroy(struct a2_fiber *_Nonnull fiber);

// The memory that a simulated process has allocated.
struct a2_account {
    long bytes, peak_bytes;
};

// Charges the calling thread's allocations to this account from now on, or to none. Returns the former account.
struct a2_account *_Nullable a2_account_exchange(struct a2_account *_Nullable account);
void a2_account_add(struct a2_account *_Nonnull account, long bytes);
