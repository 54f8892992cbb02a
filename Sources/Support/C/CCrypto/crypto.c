// Calls into libcrypto.
#include "CCrypto.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <stdlib.h>

// Looking an algorithm up costs more than hashing a short script, so it is done once.
static CRYPTO_ONCE once = CRYPTO_ONCE_STATIC_INIT;
static EVP_MD *sha1, *sha256;

// Other threads may still use OpenSSL when the process exits. The option counts only before its first use, so before main.
__attribute__((constructor)) static void disable_cleanup(void) { OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL); }

static void fetch(void) {
    sha1 = EVP_MD_fetch(NULL, "SHA1", NULL);
    sha256 = EVP_MD_fetch(NULL, "SHA256", NULL);
}

static void require(bool has_succeeded, const char *name) {
    if (has_succeeded) return;
    fprintf(stderr, "a2: OpenSSL cannot compute %s, so a2 stops: check free memory and the providers in openssl.cnf\n", name);
    abort();
}

static bool is_fetched(EVP_MD *const *algorithm) { return CRYPTO_THREAD_run_once(&once, fetch) && *algorithm != NULL; }

void a2_sha1(const void *bytes, size_t count, void *digest) {
    require(is_fetched(&sha1) && EVP_Digest(bytes, count, digest, NULL, sha1, NULL), "SHA-1");
}

void a2_sha256(const void *bytes, size_t count, void *digest) {
    require(is_fetched(&sha256) && EVP_Digest(bytes, count, digest, NULL, sha256, NULL), "SHA-256");
}

void a2_hmac_sha256(const void *key, int key_count, const void *bytes, size_t count, void *code) {
    require(is_fetched(&sha256) && HMAC(sha256, key, key_count, bytes, count, code, NULL), "HMAC-SHA-256");
}

void a2_pbkdf2_sha256(const void *secret, int secret_count, const void *salt, int salt_count, int rounds, void *key) {
    require(is_fetched(&sha256) && PKCS5_PBKDF2_HMAC(secret, secret_count, salt, salt_count, rounds, sha256, 32, key),
            "PBKDF2");
}

bool a2_equal_in_constant_time(const void *left, const void *right, size_t count) {
    return CRYPTO_memcmp(left, right, count) == 0;
}
