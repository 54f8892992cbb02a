// Hashes, signatures and ciphers from OpenSSL's libcrypto. Each result depends only on the arguments, so the deterministic
// modules may call these functions. A failure, such as a disabled algorithm, ends the process.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// Writes 20 bytes to `digest`.
void a2_sha1(const void *_Nonnull bytes, size_t count, void *_Nonnull digest);

// These three write 32 bytes to their last argument.
void a2_sha256(const void *_Nonnull bytes, size_t count, void *_Nonnull digest);
void a2_hmac_sha256(const void *_Nonnull key, int key_count, const void *_Nonnull bytes, size_t count, void *_Nonnull code);
void a2_pbkdf2_sha256(const void *_Nonnull secret, int secret_count, const void *_Nonnull salt, int salt_count, int rounds,
                      void *_Nonnull key);

bool a2_equal_in_constant_time(const void *_Nonnull left, const void *_Nonnull right, size_t count);

// All keys have 32 bytes, and a signature has 64.
void a2_ed25519_public(const void *_Nonnull private_key, void *_Nonnull public_key);
void a2_ed25519_sign(const void *_Nonnull private_key, const void *_Nonnull bytes, size_t count, void *_Nonnull signature);
bool a2_ed25519_verify(const void *_Nonnull public_key, const void *_Nonnull bytes, size_t count, const void *_Nonnull signature);
void a2_x25519_public(const void *_Nonnull private_key, void *_Nonnull public_key);
// False for an invalid public key.
bool a2_x25519_agree(const void *_Nonnull private_key, const void *_Nonnull public_key, void *_Nonnull secret);

// AES-256-GCM. The ciphertext is followed by a tag of 16 bytes, which `count` does not include.
void a2_gcm_encrypt(const void *_Nonnull key, uint64_t nonce, const void *_Nonnull plain, int count, uint8_t *_Nonnull sealed);
bool a2_gcm_decrypt(const void *_Nonnull key, uint64_t nonce, const uint8_t *_Nonnull sealed, int count, void *_Nonnull plain);
