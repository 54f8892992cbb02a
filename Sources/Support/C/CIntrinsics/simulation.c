// A thread-local pointer, which Swift cannot declare.
#include "CIntrinsics.h"

void **a2_simulation_hooks(void) {
    static _Thread_local void *hooks;
    return &hooks;
}
