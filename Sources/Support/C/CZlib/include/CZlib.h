// zlib, for gzip in the tools.
#pragma once

#include <zlib.h>
