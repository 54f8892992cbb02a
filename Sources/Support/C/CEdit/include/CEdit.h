// A Swift-callable wrapper of libedit, which uses variadic functions, global streams and C callbacks. Single-threaded,
// except that signals may arrive at any time.
#pragma once

#include <stddef.h>
#include <stdint.h>

typedef struct a2_editor a2_editor;

// Special results of `read_byte`.
enum {
    A2_EDITOR_END = -1,
    A2_EDITOR_INTERRUPTED = -2,
};

struct a2_editor_calls {
    // Waits for the next byte of the terminal.
    int (*_Nonnull read_byte)(void *_Nonnull context);
    // The strings stay valid until the next call. \001 brackets zero-width sequences.
    const char *_Nullable (*_Nonnull prompt)(void *_Nonnull context);
    const char *_Nullable (*_Nonnull right_prompt)(void *_Nonnull context);
    // The Tab key.
    void (*_Nonnull complete)(void *_Nonnull context);
};

// Uses standard input and output; null if the terminal does not support editing.
a2_editor *_Nullable a2_editor_open(void *_Nonnull context, const struct a2_editor_calls *_Nonnull calls);
void a2_editor_close(a2_editor *_Nonnull editor);
// One line without its terminator, valid until the next call; null at end of input or on interruption.
const char *_Nullable a2_editor_read(a2_editor *_Nonnull editor, size_t *_Nonnull length);
void a2_editor_reset(a2_editor *_Nonnull editor);
// The line being edited, with its length and cursor position in bytes.
const char *_Nonnull a2_editor_line(a2_editor *_Nonnull editor, size_t *_Nonnull length, size_t *_Nonnull cursor);
// Deletes characters before the cursor; inserts text there.
void a2_editor_delete(a2_editor *_Nonnull editor, int count);
int a2_editor_insert(a2_editor *_Nonnull editor, const char *_Nonnull text);
// Redraws the line at the cursor, which must be in the first column.
void a2_editor_redraw(a2_editor *_Nonnull editor);
// Restores the terminal, stops the process, and retakes the terminal on resume. The caller then redraws.
void a2_editor_suspend(a2_editor *_Nonnull editor);
void a2_editor_resize(a2_editor *_Nonnull editor);
void a2_editor_remember(a2_editor *_Nonnull editor, const char *_Nonnull line);

// The terminal mode between lines: type-ahead is kept but not echoed. `a2_terminal_cook` is for reading lines without
// libedit, and returns whether the terminal was quiet.
void a2_terminal_quieten(void);
int a2_terminal_cook(void);
void a2_terminal_suspend(void);

// Sets the locale, falling back to C.UTF-8 if it lacks UTF-8. Returns whether UTF-8 is available.
int a2_editor_locale(void);
// The columns a character takes, as the locale has it; negative for control characters.
int a2_character_width(uint32_t character);
// Rows and columns of standard output; 24 and 80 if unknown.
void a2_terminal_size(int *_Nonnull rows, int *_Nonnull columns);

// SIGINT, SIGWINCH, SIGTERM and SIGHUP set a bit and make a descriptor readable. So does SIGTSTP on request, for a
// caller that restores the terminal before stopping.
enum {
    A2_SIGNALLED_INTERRUPT = 1,
    A2_SIGNALLED_RESIZE = 2,
    A2_SIGNALLED_END = 4,
    A2_SIGNALLED_SUSPEND = 8,
};
void a2_console_signals_suspend(void);
int a2_console_signals_open(void);
// The bits set since the last call.
int a2_console_signals_take(void);
// The same without clearing them.
int a2_console_signals_peek(void);
// Restores the original signal handling, for child processes.
void a2_console_signals_default(void);

// Restores the current terminal mode and the main screen on a crash or SIGQUIT. SIGKILL cannot be handled. For an
// interactive console.
void a2_terminal_guard(void);
// Records for the guard whether the alternate screen is active.
void a2_terminal_screen(int is_taken);

// Runs a shell command with `bytes` as its input; returns its exit status.
int a2_run_shell(const char *_Nonnull command, const void *_Nullable bytes, size_t count);
