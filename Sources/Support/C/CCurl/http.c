// Calls into libcurl, which is loaded at its first use: it brings some thirty other libraries, which would slow down
// the start of every command.
#include "CCurl.h"

#include <curl/curl.h>
#include <dlfcn.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

enum { response_bytes_max = 64 << 20 };

struct a2_http_client {
    CURL *handle;
    struct curl_slist *headers;
    char error[CURL_ERROR_SIZE];
    char *body;
    size_t count, capacity;
};

#define FUNCTIONS(each) \
    each(global_init) each(easy_init) each(easy_cleanup) each(easy_reset) each(easy_setopt) each(easy_perform) \
    each(easy_getinfo) each(easy_header) each(easy_strerror) each(slist_append) each(slist_free_all)
#define DECLARE(name) static __typeof__(curl_##name) *name;
#define LOAD(name) if ((name = dlsym(library, "curl_" #name)) == NULL) return;

FUNCTIONS(DECLARE)
static bool is_loaded;

static void load(void) {
    void *library = dlopen("libcurl.so.4", RTLD_NOW);
    if (library == NULL) return;
    FUNCTIONS(LOAD)
    is_loaded = global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;
}

a2_http_client *a2_http_open(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, load);
    a2_http_client *client = is_loaded ? calloc(1, sizeof *client) : NULL;
    if (client == NULL) return NULL;
    client->handle = easy_init();
    if (client->handle != NULL) return client;
    free(client);
    return NULL;
}

void a2_http_close(a2_http_client *client) {
    easy_cleanup(client->handle);
    free(client->body);
    free(client);
}

static size_t receive(char *bytes, size_t size, size_t count, void *context) {
    a2_http_client *client = context;
    size_t needed = client->count + size * count;
    if (count == 0 || needed > response_bytes_max) return 0;
    if (needed > client->capacity) {
        char *larger = realloc(client->body, 2 * needed);
        if (larger == NULL) return 0;
        client->body = larger;
        client->capacity = 2 * needed;
    }
    memcpy(client->body + client->count, bytes, size * count);
    client->count = needed;
    return count;
}

void a2_http_begin(a2_http_client *client, const char *method, const char *url, const char *ca_file,
                   bool bypasses_proxy) {
    CURL *handle = client->handle;
    easy_reset(handle);
    client->count = 0;
    client->error[0] = 0;
    easy_setopt(handle, CURLOPT_CUSTOMREQUEST, method);
    easy_setopt(handle, CURLOPT_URL, url);
    easy_setopt(handle, CURLOPT_PROTOCOLS_STR, "http,https");
    if (bypasses_proxy) easy_setopt(handle, CURLOPT_NOPROXY, "*");
    if (*ca_file != 0) easy_setopt(handle, CURLOPT_CAINFO, ca_file);
    easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
    easy_setopt(handle, CURLOPT_CONNECTTIMEOUT, 10L);
    easy_setopt(handle, CURLOPT_LOW_SPEED_LIMIT, 1L);
    easy_setopt(handle, CURLOPT_LOW_SPEED_TIME, 30L);
    easy_setopt(handle, CURLOPT_ERRORBUFFER, client->error);
    easy_setopt(handle, CURLOPT_WRITEFUNCTION, receive);
    easy_setopt(handle, CURLOPT_WRITEDATA, client);
}

void a2_http_sign(a2_http_client *client, const char *scope, const char *key_id, const char *secret) {
    easy_setopt(client->handle, CURLOPT_AWS_SIGV4, scope);
    easy_setopt(client->handle, CURLOPT_USERNAME, key_id);
    easy_setopt(client->handle, CURLOPT_PASSWORD, secret);
}

void a2_http_add_header(a2_http_client *client, const char *line) {
    struct curl_slist *longer = slist_append(client->headers, line);
    if (longer != NULL) client->headers = longer;
}

a2_http_response a2_http_send(a2_http_client *client, const void *body, size_t count) {
    CURL *handle = client->handle;
    easy_setopt(handle, CURLOPT_HTTPHEADER, client->headers);
    if (body != NULL) {
        easy_setopt(handle, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)count);
        easy_setopt(handle, CURLOPT_POSTFIELDS, body);
    }
    CURLcode result = easy_perform(handle);
    slist_free_all(client->headers);
    client->headers = NULL;
    a2_http_response response = {.error = client->error[0] != 0 ? client->error : easy_strerror(result), .etag = ""};
    if (result != CURLE_OK) return response;
    struct curl_header *etag;
    if (easy_header(handle, "ETag", 0, CURLH_HEADER, -1, &etag) == CURLHE_OK) response.etag = etag->value;
    easy_getinfo(handle, CURLINFO_RESPONSE_CODE, &response.status);
    response.body = client->body;
    response.body_count = client->count;
    return response;
}
