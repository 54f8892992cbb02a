// SwiftPM needs a source file in every C target.
#include "CHTTP2.h"
