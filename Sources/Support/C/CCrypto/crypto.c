// Calls into libcrypto.
#include "CCrypto.h"

#include <openssl/crypto.h>
#include <openssl/err.h>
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

static EVP_PKEY *load_private(int type, const void *bytes) {
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(type, NULL, bytes, 32);
    require(key != NULL, "Ed25519 or X25519");
    return key;
}

static void derive_public(int type, const void *private_key, void *public_key) {
    EVP_PKEY *key = load_private(type, private_key);
    size_t count = 32;
    require(EVP_PKEY_get_raw_public_key(key, public_key, &count) == 1, "a public key");
    EVP_PKEY_free(key);
}

void a2_ed25519_public(const void *private_key, void *public_key) { derive_public(EVP_PKEY_ED25519, private_key, public_key); }

void a2_x25519_public(const void *private_key, void *public_key) { derive_public(EVP_PKEY_X25519, private_key, public_key); }

void a2_ed25519_sign(const void *private_key, const void *bytes, size_t count, void *signature) {
    EVP_PKEY *key = load_private(EVP_PKEY_ED25519, private_key);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    size_t length = 64;
    require(context != NULL && EVP_DigestSignInit(context, NULL, NULL, NULL, key) == 1 &&
                EVP_DigestSign(context, signature, &length, bytes, count) == 1,
            "Ed25519");
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
}

// An error that stayed in the thread's queue would be attributed to its next TLS call.
static bool without_errors(bool result) {
    ERR_clear_error();
    return result;
}

bool a2_ed25519_verify(const void *public_key, const void *bytes, size_t count, const void *signature) {
    EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, public_key, 32);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool is_valid = key != NULL && context != NULL && EVP_DigestVerifyInit(context, NULL, NULL, NULL, key) == 1 &&
                    EVP_DigestVerify(context, signature, 64, bytes, count) == 1;
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    return without_errors(is_valid);
}

bool a2_x25519_agree(const void *private_key, const void *public_key, void *secret) {
    EVP_PKEY *own = load_private(EVP_PKEY_X25519, private_key);
    EVP_PKEY *other = EVP_PKEY_new_raw_public_key(EVP_PKEY_X25519, NULL, public_key, 32);
    EVP_PKEY_CTX *context = EVP_PKEY_CTX_new(own, NULL);
    size_t count = 32;
    bool is_valid = other != NULL && context != NULL && EVP_PKEY_derive_init(context) == 1 &&
                    EVP_PKEY_derive_set_peer(context, other) == 1 && EVP_PKEY_derive(context, secret, &count) == 1;
    EVP_PKEY_CTX_free(context);
    EVP_PKEY_free(other);
    EVP_PKEY_free(own);
    return without_errors(is_valid);
}

static EVP_CIPHER_CTX *run_gcm(const void *key, uint64_t nonce, bool encrypts, const void *input, int count, void *output) {
    uint8_t vector[12] = {0};
    for (int index = 0; index < 8; index++) vector[index] = (uint8_t)(nonce >> 8 * index);
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    int written;
    require(context != NULL && EVP_CipherInit_ex(context, EVP_aes_256_gcm(), NULL, key, vector, encrypts) == 1 &&
                EVP_CipherUpdate(context, output, &written, input, count) == 1,
            "AES-256-GCM");
    return context;
}

void a2_gcm_encrypt(const void *key, uint64_t nonce, const void *plain, int count, uint8_t *sealed) {
    EVP_CIPHER_CTX *context = run_gcm(key, nonce, true, plain, count, sealed);
    int written;
    require(EVP_CipherFinal_ex(context, sealed + count, &written) == 1 &&
                EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_GET_TAG, 16, sealed + count) == 1,
            "AES-256-GCM");
    EVP_CIPHER_CTX_free(context);
}

bool a2_gcm_decrypt(const void *key, uint64_t nonce, const uint8_t *sealed, int count, void *plain) {
    EVP_CIPHER_CTX *context = run_gcm(key, nonce, false, sealed, count, plain);
    int written;
    bool is_valid = EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_SET_TAG, 16, (void *)(sealed + count)) == 1 &&
                    EVP_CipherFinal_ex(context, plain, &written) == 1;
    EVP_CIPHER_CTX_free(context);
    return without_errors(is_valid);
}
