// OpenSSL 3, and as functions those of its macros that Swift does not import.
#pragma once

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

// Partial writes from a buffer that may move, no renegotiation, no session cache, no buffers while a connection idles.
void a2_tls_configure(SSL_CTX *context, int version_min, int version_max);
void a2_tls_send_name(SSL *session, const char *name);
// ALPN: a client offers h2, and a server accepts nothing else.
void a2_tls_negotiate_http2(SSL *session);
EVP_PKEY *a2_tls_new_key(void);
// The errno of a queued error; 0 if it is OpenSSL's own.
int a2_tls_errno(unsigned long error);
