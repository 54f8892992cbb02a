// A thread-local counter, which Swift cannot declare.
#include "CIntrinsics.h"

size_t *a2_visits(void) {
    static _Thread_local size_t visits;
    return &visits;
}
