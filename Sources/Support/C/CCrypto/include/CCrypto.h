// Hashes and key derivation from OpenSSL's libcrypto. Each result depends only on the arguments, so the deterministic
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
