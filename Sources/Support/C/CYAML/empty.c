// SwiftPM needs a source file in every C target.
#include "CYAML.h"
