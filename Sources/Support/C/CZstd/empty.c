// SwiftPM needs a source file in every C target.
#include "CZstd.h"
