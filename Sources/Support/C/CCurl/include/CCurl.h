// HTTP requests to an S3 store and to the services that issue its keys, by libcurl.
#pragma once

#include <stdbool.h>
#include <stddef.h>

typedef struct {
    // 0 if no response has arrived. `error` then says why.
    long status;
    const char *_Nonnull error;
    const char *_Nonnull etag;
    const void *_Nullable body;
    size_t body_count;
} a2_http_response;

typedef struct a2_http_client a2_http_client;

// NULL if libcurl is not installed. A client keeps its connection open, and belongs to one thread.
a2_http_client *_Nullable a2_http_open(void);
void a2_http_close(a2_http_client *_Nonnull client);

// A request is one call of begin, any calls of sign and add_header, and one of send. An empty `ca_file` selects the
// system's CAs.
void a2_http_begin(a2_http_client *_Nonnull client, const char *_Nonnull method, const char *_Nonnull url,
                   const char *_Nonnull ca_file, bool bypasses_proxy);
void a2_http_sign(a2_http_client *_Nonnull client, const char *_Nonnull scope, const char *_Nonnull key_id,
                  const char *_Nonnull secret);
void a2_http_add_header(a2_http_client *_Nonnull client, const char *_Nonnull line);
// The response is valid until the next request.
a2_http_response a2_http_send(a2_http_client *_Nonnull client, const void *_Nullable body, size_t count);
