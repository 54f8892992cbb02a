// libzstd, which compresses snapshots and the links between regions.
#pragma once

#include <zstd.h>
