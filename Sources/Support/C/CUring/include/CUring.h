// Runs several transfers by one system call, with liburing.
#pragma once

#include <stdint.h>

typedef enum __attribute__((enum_extensibility(closed))) {
    a2_operation_receive,
    a2_operation_send,
    a2_operation_read
} a2_operation;

typedef struct {
    a2_operation operation;
    int32_t descriptor;
    const void *_Nonnull bytes;
    uint32_t count;
    // The position in the file, for a read.
    uint64_t offset;
    // The number of bytes, or a negated errno.
    int32_t result;
    // For the caller.
    long tag;
} a2_transfer;

struct io_uring;

// Null if the kernel lacks io_uring, or forbids it.
struct io_uring *_Nullable a2_ring_open(uint32_t capacity);
void a2_ring_close(struct io_uring *_Nonnull ring);
// Returns 0 when all transfers have ended, or the negated errno of a ring that can no longer be used.
int a2_ring_run(struct io_uring *_Nonnull ring, a2_transfer *_Nonnull transfers, uint32_t count);
