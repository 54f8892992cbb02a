// Every transfer has ended when a run returns, so the kernel keeps no buffer, and nothing has to be cancelled.
#define _GNU_SOURCE
#include "CUring.h"

#include <errno.h>
#include <liburing.h>
#include <stdlib.h>

struct io_uring *a2_ring_open(uint32_t capacity) {
    struct io_uring *ring = malloc(sizeof *ring);
    // The flag also excludes kernels before 5.18, some of which wait for a socket in spite of MSG_DONTWAIT.
    if (ring != NULL && io_uring_queue_init(capacity, ring, IORING_SETUP_SUBMIT_ALL) == 0) return ring;
    free(ring);
    return NULL;
}

void a2_ring_close(struct io_uring *ring) {
    io_uring_queue_exit(ring);
    free(ring);
}

static void prepare(struct io_uring_sqe *request, a2_transfer *transfer) {
    void *bytes = (void *)transfer->bytes;
    switch (transfer->operation) {
    case a2_operation_receive:
        io_uring_prep_recv(request, transfer->descriptor, bytes, transfer->count, MSG_DONTWAIT);
        break;
    case a2_operation_send:
        io_uring_prep_send(request, transfer->descriptor, bytes, transfer->count, MSG_DONTWAIT | MSG_NOSIGNAL);
        break;
    case a2_operation_read:
        io_uring_prep_read(request, transfer->descriptor, bytes, transfer->count, transfer->offset);
        break;
    }
    io_uring_sqe_set_data(request, transfer);
}

int a2_ring_run(struct io_uring *ring, a2_transfer *transfers, uint32_t count) {
    for (uint32_t index = 0; index < count; index++) prepare(io_uring_get_sqe(ring), &transfers[index]);
    while (count > 0) {
        int status = io_uring_submit_and_wait(ring, count);
        if (status < 0 && status != -EINTR && status != -EAGAIN && status != -EBUSY && status != -ENOMEM) return status;
        struct io_uring_cqe *completion;
        unsigned head, ended = 0;
        io_uring_for_each_cqe(ring, head, completion) {
            ((a2_transfer *)io_uring_cqe_get_data(completion))->result = completion->res;
            ended++;
        }
        io_uring_cq_advance(ring, ended);
        count -= ended;
    }
    return 0;
}
