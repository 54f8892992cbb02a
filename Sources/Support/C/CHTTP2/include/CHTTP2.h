// nghttp2, which frames HTTP/2 and performs no I/O.
#pragma once

#include <nghttp2/nghttp2.h>
