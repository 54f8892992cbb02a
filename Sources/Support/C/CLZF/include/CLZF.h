// liblzf, which compresses the strings of RDB files and DUMP payloads.
#pragma once

#include <liblzf/lzf.h>
