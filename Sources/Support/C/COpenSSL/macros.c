// The macros of OpenSSL that a2 needs, as functions.
#include "COpenSSL.h"

static const unsigned char http2[] = {2, 'h', '2'};

// One context serves all ports, so a session says through its application data whether it speaks HTTP/2.
static int select_protocol(SSL *session, const unsigned char **chosen, unsigned char *chosen_count,
                           const unsigned char *offered, unsigned int offered_count, void *unused) {
    if (!SSL_get_app_data(session)) return SSL_TLSEXT_ERR_NOACK;
    int result = SSL_select_next_proto((unsigned char **)chosen, chosen_count, http2, sizeof http2, offered, offered_count);
    return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

void a2_tls_negotiate_http2(SSL *session) {
    SSL_set_app_data(session, http2);
    SSL_set_alpn_protos(session, http2, sizeof http2);
}

void a2_tls_configure(SSL_CTX *context, int version_min, int version_max) {
    SSL_CTX_set_min_proto_version(context, version_min);
    SSL_CTX_set_max_proto_version(context, version_max);
    SSL_CTX_set_mode(
        context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS |
                     SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_IGNORE_UNEXPECTED_EOF);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_read_ahead(context, 1);
    SSL_CTX_set_alpn_select_cb(context, select_protocol, NULL);
}

void a2_tls_send_name(SSL *session, const char *name) { SSL_set_tlsext_host_name(session, name); }

EVP_PKEY *a2_tls_new_key(void) { return EVP_EC_gen("P-256"); }

int a2_tls_errno(unsigned long error) { return ERR_SYSTEM_ERROR(error) ? ERR_GET_REASON(error) : 0; }
