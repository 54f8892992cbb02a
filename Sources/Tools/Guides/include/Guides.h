// The Markdown files of this folder, embedded in the binary. Sources/Tools/README.md describes their format.
#pragma once

#include <stddef.h>

// The contents of a guide's file, terminated by NUL; null after the last guide.
const unsigned char *_Nullable a2_guide_text(size_t index);
