// Starting other processes. Included by CLinux.h, and follows its conventions.
#pragma once

struct a2_child_setup {
    // Standard input, and standard output and error; -1 is /dev/null.
    int input, output;
    // One more descriptor that stays open in the child; -1 for none.
    int kept;
    // The child gets SIGKILL when the calling thread ends.
    int ends_with_parent;
};

// Runs a program in a session of its own, with default signal handling. Both lists end with null. Returns the process
// id, or the negated errno of the fork or the exec.
int a2_start_child(const char *_Nonnull path, char *_Nullable const *_Nonnull arguments,
                   char *_Nullable const *_Nonnull environment, const struct a2_child_setup *_Nonnull setup);
// The exit status, or 128 plus the signal. Without `waits`, -EAGAIN while the child runs.
int a2_reap_child(int child, int waits);
int a2_pipe(int *_Nonnull read_end, int *_Nonnull write_end);
