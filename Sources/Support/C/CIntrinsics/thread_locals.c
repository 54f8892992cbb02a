// Thread-local variables, which Swift cannot declare.
#include "CIntrinsics.h"

_Thread_local a2_activity a2_thread_activity;

size_t *a2_visits(void) {
    static _Thread_local size_t visits;
    return &visits;
}

void **a2_invariant_observer(void) {
    static _Thread_local void *observer;
    return &observer;
}

void **a2_simulation_hooks(void) {
    static _Thread_local void *hooks;
    return &hooks;
}
