// The macros of OpenSSL that a2 needs, as functions.
#include "COpenSSL.h"

void a2_tls_configure(SSL_CTX *context, int version_min, int version_max) {
    SSL_CTX_set_min_proto_version(context, version_min);
    SSL_CTX_set_max_proto_version(context, version_max);
    SSL_CTX_set_mode(
        context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS |
                     SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_IGNORE_UNEXPECTED_EOF);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_read_ahead(context, 1);
}

void a2_tls_send_name(SSL *session, const char *name) { SSL_set_tlsext_host_name(session, name); }

EVP_PKEY *a2_tls_new_key(void) { return EVP_EC_gen("P-256"); }

int a2_tls_errno(unsigned long error) { return ERR_SYSTEM_ERROR(error) ? ERR_GET_REASON(error) : 0; }
