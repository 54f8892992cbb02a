// Durable file operations: open, positional I/O, preallocation, locks and directories. Included by CLinux.h, and
// follows its conventions.
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum {
    A2_FILE_READ = 0,
    // It must exist.
    A2_FILE_WRITE = 1,
    // It must not exist.
    A2_FILE_CREATE = 2,
    // Truncates an existing file.
    A2_FILE_REPLACE = 3,
    A2_FILE_WRITE_OR_CREATE = 4,
};
int a2_file_open(const char *_Nonnull path, int how, unsigned mode);
int64_t a2_file_length(int descriptor);
// Identifies the file by inode and creation time, so a copy differs. 0 if unknown.
uint64_t a2_file_home(int descriptor);
ssize_t a2_read_at(int descriptor, void *_Nonnull bytes, size_t count, int64_t offset);
ssize_t a2_write_at(int descriptor, const void *_Nonnull bytes, size_t count, int64_t offset);
// Extends the file to at least `length` bytes and allocates them on disk; new bytes read as zero.
int a2_file_allocate(int descriptor, int64_t length);
// For tests: while it is set, the two calls above fail with ENOSPC if they would make a file longer.
void a2_simulate_full_disk(int is_full);
int a2_file_truncate(int descriptor, int64_t length);
int a2_data_sync(int descriptor);
// Turns on O_DIRECT.
int a2_file_bypass_cache(int descriptor);
// A whole-file lock, tied to the open file. Non-blocking: -EWOULDBLOCK if it is held.
int a2_file_lock(int descriptor, int exclusive);
void a2_file_unlock(int descriptor);

// A read-only mapping of the first `length` bytes, null on failure with the negated errno in `error`.
void *_Nullable a2_file_map(int descriptor, size_t length, int *_Nonnull error);

int a2_make_directory(const char *_Nonnull path, unsigned mode);
int a2_remove_file(const char *_Nonnull path);
int a2_sync_directory(const char *_Nonnull path);
// The names in a directory, without "." and "..", each ended by a zero byte, into memory that the caller frees with
// a2_free_names; returns how many bytes that is.
int64_t a2_list_directory(const char *_Nonnull path, char *_Nullable *_Nonnull names);
void a2_free_names(char *_Nullable names);
