// Asking for a password on the terminal.
#pragma once

#include <stddef.h>

// Prompts on the controlling terminal without echo, and returns the answer's length. A fatal signal takes effect after
// the terminal is restored.
int a2_ask_secret(const char *_Nonnull question, char *_Nonnull answer, size_t capacity);
