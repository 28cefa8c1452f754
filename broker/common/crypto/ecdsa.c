/*
 * A Node-API add-on that verifies ECDSA over a digest with Node's own OpenSSL. The broker loads it, so unlike shim.c it
 * cannot load a library. broker/common/crypto/ecdsa-digest.ts describes its interface and is its only caller.
 */

#include <node_api.h>

/* Declared here, because a Node that links the system's OpenSSL comes without its headers. */
typedef struct evp_pkey_st EVP_PKEY;
typedef struct evp_pkey_ctx_st EVP_PKEY_CTX;
typedef struct ECDSA_SIG_st ECDSA_SIG;
typedef struct bignum_st BIGNUM;
EVP_PKEY *d2i_PUBKEY(EVP_PKEY **, const unsigned char **, long);
void EVP_PKEY_free(EVP_PKEY *);
EVP_PKEY_CTX *EVP_PKEY_CTX_new(EVP_PKEY *, void *);
void EVP_PKEY_CTX_free(EVP_PKEY_CTX *);
int EVP_PKEY_verify_init(EVP_PKEY_CTX *);
int EVP_PKEY_verify(EVP_PKEY_CTX *, const unsigned char *, size_t, const unsigned char *, size_t);
BIGNUM *BN_bin2bn(const unsigned char *, int, BIGNUM *);
ECDSA_SIG *ECDSA_SIG_new(void);
int ECDSA_SIG_set0(ECDSA_SIG *, BIGNUM *, BIGNUM *);
int i2d_ECDSA_SIG(const ECDSA_SIG *, unsigned char **);
void ECDSA_SIG_free(ECDSA_SIG *);
void ERR_clear_error();

/* addon.cjs searches the binary for this text, and rebuilds a binary that is out of date. */
[[gnu::used]] static const char build_id[] = BUILD_ID;

struct bytes {
  const unsigned char *data;
  size_t length;
};

static bool read_bytes(napi_env env, napi_value value, struct bytes *bytes) {
  void **data = (void **)&bytes->data;
  return napi_get_typedarray_info(env, value, nullptr, &bytes->length, data, nullptr, nullptr) == napi_ok &&
         bytes->length > 0;
}

/* The length of r and s together on P-521, and the most that DER adds to them. */
static constexpr size_t MAX_SIGNATURE_BYTES = 132;
static constexpr size_t DER_OVERHEAD = 9;

static bool is_valid(EVP_PKEY_CTX *context, struct bytes digest, struct bytes signature) {
  if (signature.length > MAX_SIGNATURE_BYTES || signature.length % 2 != 0) return false;
  unsigned char der[MAX_SIGNATURE_BYTES + DER_OVERHEAD], *end = der;
  int half = signature.length / 2;
  ECDSA_SIG *pair = ECDSA_SIG_new();
  bool encoded = pair != nullptr &&
                 ECDSA_SIG_set0(pair, BN_bin2bn(signature.data, half, nullptr),
                                BN_bin2bn(signature.data + half, half, nullptr)) &&
                 i2d_ECDSA_SIG(pair, &end) > 0;
  ECDSA_SIG_free(pair);
  return encoded && EVP_PKEY_verify(context, der, end - der, digest.data, digest.length) == 1;
}

static napi_value verify(napi_env env, napi_callback_info info) {
  napi_value args[2], result = nullptr;
  size_t count = 2;
  void *context;
  struct bytes digest, signature;
  bool valid = napi_get_cb_info(env, info, &count, args, nullptr, &context) == napi_ok &&
               read_bytes(env, args[0], &digest) && read_bytes(env, args[1], &signature) &&
               is_valid(context, digest, signature);
  /* node:crypto shares this thread's error queue, and would report a leftover as its own error. */
  if (!valid) ERR_clear_error();
  napi_get_boolean(env, valid, &result);
  return result;
}

static void release(napi_env, void *context, void *) { EVP_PKEY_CTX_free(context); }

static napi_value prepare(napi_env env, napi_callback_info info) {
  napi_value argument, function;
  size_t count = 1;
  struct bytes spki;
  EVP_PKEY *key = nullptr;
  if (napi_get_cb_info(env, info, &count, &argument, nullptr, nullptr) == napi_ok && read_bytes(env, argument, &spki))
    key = d2i_PUBKEY(nullptr, &spki.data, spki.length);
  EVP_PKEY_CTX *context = key == nullptr ? nullptr : EVP_PKEY_CTX_new(key, nullptr);
  EVP_PKEY_free(key);
  bool ready = context != nullptr && EVP_PKEY_verify_init(context) == 1 &&
               napi_create_function(env, "verify", NAPI_AUTO_LENGTH, verify, context, &function) == napi_ok &&
               napi_add_finalizer(env, function, context, release, nullptr, nullptr) == napi_ok;
  ERR_clear_error();
  if (ready) return function;
  EVP_PKEY_CTX_free(context);
  napi_throw_error(env, nullptr, "OpenSSL cannot verify with this public key");
  return nullptr;
}

NAPI_MODULE_INIT() {
  napi_value function;
  napi_create_function(env, "prepare", NAPI_AUTO_LENGTH, prepare, nullptr, &function);
  napi_set_named_property(env, exports, "prepare", function);
  return exports;
}
