// SwiftPM needs a source file in every C target.
#include "CZlib.h"
