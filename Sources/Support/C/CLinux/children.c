// Starting other processes. See children.h.
#define _GNU_SOURCE 1
#include "CLinux.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

// Between fork and exec: async-signal-safe calls only, because the parent may have other threads.
static int prepare_child(const struct a2_child_setup *setup, pid_t parent) {
    if (setsid() < 0) return -1;
    if (setup->ends_with_parent) {
        if (prctl(PR_SET_PDEATHSIG, SIGKILL) < 0) return -1;
        // The parent may have ended before the request.
        if (getppid() != parent) _exit(127);
    }
    int nothing = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (nothing < 0) return -1;
    int input = setup->input < 0 ? nothing : setup->input, output = setup->output < 0 ? nothing : setup->output;
    if (dup2(input, 0) < 0 || dup2(output, 1) < 0 || dup2(output, 2) < 0) return -1;
    if (setup->kept >= 0 && fcntl(setup->kept, F_SETFD, 0) < 0) return -1;
    for (int number = 1; number < NSIG; number++) signal(number, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    return sigprocmask(SIG_SETMASK, &none, NULL);
}

int a2_start_child(const char *path, char *const *arguments, char *const *environment,
                   const struct a2_child_setup *setup) {
    // A successful exec closes this pipe, and a failed one sends its errno.
    int report[2];
    if (pipe2(report, O_CLOEXEC) < 0) return -errno;
    pid_t parent = getpid(), child = fork();
    if (child == 0) {
        if (prepare_child(setup, parent) == 0) execvpe(path, arguments, environment);
        int error = errno;
        _exit(write(report[1], &error, sizeof error) < 0 ? 126 : 127);
    }
    int error = child < 0 ? errno : 0;
    close(report[1]);
    if (child > 0 && a2_read(report[0], &error, sizeof error) > 0) a2_reap_child(child, 1);
    close(report[0]);
    return error == 0 ? child : -error;
}

int a2_reap_child(int child, int waits) {
    int status = 0;
    pid_t found;
    do found = waitpid(child, &status, waits ? 0 : WNOHANG);
    while (found < 0 && errno == EINTR);
    if (found <= 0) return found == 0 ? -EAGAIN : -errno;
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

int a2_pipe(int *read_end, int *write_end) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) < 0) return -errno;
    *read_end = ends[0];
    *write_end = ends[1];
    return 0;
}
