/*
 * A PKCS#11 module that forwards to SoftHSM2 and adds behaviours that HSM vendors document. vendor-module.ts builds it
 * and describes each switch.
 *
 * Environment: VENDOR_TARGET (the real library) and VENDOR_SWITCHES (a file of fixed-width `name=value` records). The
 * file is mapped, so a test can change a switch while a worker runs.
 */
#define _GNU_SOURCE
#include <ctype.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

typedef unsigned long word;
typedef unsigned char byte;
/* Every function of PKCS#11 2.40 takes at most eight word-sized arguments. */
typedef word (*function)(word, word, word, word, word, word, word, word);
struct attribute { word type; void *value; word length; };
struct mechanism { word type; void *parameter; word length; };
struct oaep { word hash, mgf, source; byte *label; word label_bytes; };
struct gcm { byte *iv; word iv_bytes, iv_bits; byte *aad; word aad_bytes, tag_bits; };

enum { FUNCTIONS = 68, RECORDS = 96, RECORD_BYTES = 256, MAX_ATTRIBUTES = 64, TAG_BYTES = 16 };
/* Positions in CK_FUNCTION_LIST. */
enum { INITIALIZE = 0, FINALIZE = 1, GET_INFO = 2, GET_FUNCTION_LIST = 3, GET_TOKEN_INFO = 6, GET_MECHANISM_LIST = 7, GET_MECHANISM_INFO = 8,
       OPEN_SESSION = 12, LOGIN = 18, LOGOUT = 19, CREATE_OBJECT = 20, DESTROY_OBJECT = 22, GET_ATTRIBUTES = 24,
       FIND_INIT = 26, FIND = 27, FIND_FINAL = 28, ENCRYPT_INIT = 29,
       ENCRYPT = 30, DECRYPT_INIT = 33, DECRYPT = 34, DIGEST_INIT = 37, DIGEST = 38,
       SIGN_INIT = 42, SIGN = 43, VERIFY_INIT = 48, VERIFY = 49, GENERATE_KEY = 58, GENERATE_KEY_PAIR = 59, WRAP_KEY = 60, UNWRAP_KEY = 61,
       GENERATE_RANDOM = 64 };
enum { CKR_GENERAL_ERROR = 5, CKR_FUNCTION_FAILED = 6, CKR_ATTRIBUTE_TYPE_INVALID = 0x12, CKR_ATTRIBUTE_VALUE_INVALID = 0x13,
       CKR_DEVICE_MEMORY = 0x31, CKR_ENCRYPTED_DATA_LEN_RANGE = 0x41, CKR_FUNCTION_NOT_SUPPORTED = 0x54, CKR_MECHANISM_INVALID = 0x70,
       CKR_MECHANISM_PARAM_INVALID = 0x71, CKR_TEMPLATE_INCONSISTENT = 0xd1, CKR_USER_ANOTHER_ALREADY_LOGGED_IN = 0x104,
       CKR_ENCRYPTED_DATA_INVALID = 0x40, CKR_BUFFER_TOO_SMALL = 0x150, CKR_ARGUMENTS_BAD = 7, CKR_ACTION_PROHIBITED = 0x1b,
       CKR_USER_ALREADY_LOGGED_IN = 0x100, CKR_USER_NOT_LOGGED_IN = 0x101, CKR_CURVE_NOT_SUPPORTED = 0x140 };
enum { CKA_CLASS = 0, CKA_TOKEN = 1, CKA_PRIVATE = 2, CKA_LABEL = 3, CKA_KEY_TYPE = 0x100, CKA_ID = 0x102, CKA_SENSITIVE = 0x103,
       CKA_ENCRYPT = 0x104, CKA_DECRYPT = 0x105, CKA_WRAP = 0x106, CKA_UNWRAP = 0x107, CKA_SIGN = 0x108, CKA_SIGN_RECOVER = 0x109,
       CKA_VERIFY = 0x10a, CKA_DERIVE = 0x10c, CKA_VALUE_LEN = 0x161, CKA_EXTRACTABLE = 0x162, CKA_LOCAL = 0x163,
       CKA_MODIFIABLE = 0x170, CKA_EC_PARAMS = 0x180, CKA_ALLOWED_MECHANISMS = 0x40000600 };
enum { CKO_PUBLIC_KEY = 2, CKO_PRIVATE_KEY = 3, CKO_SECRET_KEY = 4 };
enum { CKK_RSA = 0, CKK_GENERIC_SECRET = 0x10, CKK_SHA256_HMAC = 0x2b, CKK_SHA512_HMAC = 0x2d, CKK_EC_EDWARDS = 0x40 };
enum { CKM_RSA_KEY_PAIR_GEN = 0, CKM_RSA_PKCS = 1, CKM_RSA_X_509 = 3, CKM_RSA_OAEP = 9, CKM_RSA_PSS = 0xd, CKM_SHA256_HMAC = 0x251,
       CKM_SHA384_HMAC = 0x261, CKM_SHA512_HMAC = 0x271, CKM_GENERIC_SECRET_KEY_GEN = 0x350, CKM_EC_KEY_PAIR_GEN = 0x1040,
       CKM_ECDSA = 0x1041, CKM_EDDSA = 0x1057, CKM_AES_GCM = 0x1087, CKM_AES_KEY_WRAP = 0x2109, CKM_AES_KEY_WRAP_PAD = 0x210a,
       CKM_SHA256 = 0x250 };
#define UNAVAILABLE (~0UL)

static byte yes = 1, no = 0;
static byte ED25519[] = {6, 3, 0x2b, 0x65, 0x70};
static byte LEGACY_ED25519[] = {6, 9, 0x2b, 6, 1, 4, 1, 0xda, 0x47, 0x0f, 1}; /* 1.3.6.1.4.1.11591.15.1 */

static struct list { byte version[2]; function functions[FUNCTIONS]; } *target, own;
static const char *switches;
static int switches_fd;

static word call(int n, const word *a) { return target->functions[n](a[0], a[1], a[2], a[3], a[4], a[5], a[6], a[7]); }
#define REAL(n, ...) call(n, (word[8]){__VA_ARGS__})

/* Switches */

/* Returns NULL if the switch is off. */
static const char *text(const char *name) {
  size_t length = strlen(name);
  for (const char *record = switches; record < switches + RECORDS * RECORD_BYTES; record += RECORD_BYTES)
    if (strncmp(record, name, length) == 0 && record[length] == '=') return record + length + 1;
  return NULL;
}

static word number(const char *name) {
  const char *value = text(name);
  return value == NULL ? 0 : strtoul(value, NULL, 10);
}

static int is(const char *name, const char *wanted) {
  const char *value = text(name);
  return value != NULL && strcmp(value, wanted) == 0;
}

static int lists(const char *name, word wanted) {
  char *end;
  for (const char *at = text(name); at != NULL; at = end) {
    word value = strtoul(at, &end, 10);
    if (end == at) break;
    if (value == wanted) return 1;
  }
  return 0;
}

static void pad(word structure, size_t offset, size_t bytes, const char *name) {
  const char *value = text(name);
  if (value == NULL) return;
  memset((char *)structure + offset, ' ', bytes);
  memcpy((char *)structure + offset, value, strnlen(value, bytes));
}

/* Mechanisms */

/* Returns SoftHSM2's number for a mechanism of the device, or UNAVAILABLE if the device lacks it. */
static word real_mechanism(word type) {
  if (lists("missingMechanisms", type)) return UNAVAILABLE;
  if (lists("prefixGcmMechanism", type) || lists("gcmMechanism", type)) return CKM_AES_GCM;
  if (lists("aesKwpMechanism", type)) return CKM_AES_KEY_WRAP_PAD;
  if (lists("aesKwMechanism", type)) return CKM_AES_KEY_WRAP;
  return type;
}

static word list_mechanisms(word slot, word *out, word *count) {
  static const char *const vendor[] = {"prefixGcmMechanism", "gcmMechanism", "aesKwpMechanism", "aesKwMechanism"};
  word all[256], total = 252, kept = 0, room = *count;
  word result = REAL(GET_MECHANISM_LIST, slot, (word)all, (word)&total);
  if (result != 0) return result;
  for (int i = 0; i < 4; i++)
    if (text(vendor[i]) != NULL) all[total++] = number(vendor[i]);
  for (word i = 0; i < total; i++)
    if (real_mechanism(all[i]) != UNAVAILABLE) all[kept++] = all[i];
  *count = kept;
  if (out == NULL) return 0;
  if (room < kept) return CKR_BUFFER_TOO_SMALL;
  memcpy(out, all, kept * sizeof(word));
  return 0;
}

/* Templates */

struct template { struct attribute at[MAX_ATTRIBUTES]; word count, key_type, value_bytes; };

static struct attribute *find(struct template *t, word type) {
  for (word i = 0; i < t->count; i++)
    if (t->at[i].type == type) return &t->at[i];
  return NULL;
}

static int flag_is(struct template *t, word type, int wanted) {
  struct attribute *found = find(t, type);
  return found != NULL && (*(byte *)found->value != 0) == wanted;
}

/* Inserts at the front, because SoftHSM2 refuses attributes that follow CKA_MODIFIABLE=false. */
static void put(struct template *t, word type, void *value, word length) {
  struct attribute *found = find(t, type);
  if (found == NULL) {
    memmove(t->at + 1, t->at, t->count++ * sizeof *t->at);
    found = t->at;
  }
  *found = (struct attribute){type, value, length};
}

static int equals(const struct attribute *a, const byte *bytes, size_t length) {
  return a != NULL && a->length == length && memcmp(a->value, bytes, length) == 0;
}

static int is_refused_name(const struct attribute *a) {
  if (a->type != CKA_ID && a->type != CKA_LABEL) return 0;
  const byte *name = a->value;
  int is_plain = a->length > 0 && isalnum(name[0]);
  for (word i = 1; i < a->length; i++) is_plain &= isalnum(name[i]) || memchr("-_.", name[i], 3) != NULL;
  return text("names") != NULL && a->length > (is_plain ? 128 : is("names", "encoded") ? 62 : 0);
}

enum { CKR_DEVICE_ERROR = 0x30 };

static int is_long_label(const struct attribute *a) {
  return a->type == CKA_LABEL && text("storedLabelBytes") != NULL && a->length > number("storedLabelBytes");
}

/* Checks a template as the device would, and rewrites the arguments at `argument` for SoftHSM2. */
static word adapt(struct template *t, word *argument, word class, word mechanism) {
  int ec_or_rsa = mechanism == CKM_RSA_KEY_PAIR_GEN || mechanism == CKM_EC_KEY_PAIR_GEN;
  struct attribute *found;
  if (argument[1] > MAX_ATTRIBUTES - 8) return CKR_TEMPLATE_INCONSISTENT;
  t->count = argument[1];
  if (t->count > 0) memcpy(t->at, (void *)argument[0], t->count * sizeof *t->at);
  if ((found = find(t, CKA_CLASS)) != NULL) class = *(word *)found->value;
  for (word i = 0; i < t->count; i++) {
    word type = t->at[i].type;
    if (lists("unknownAttributes", type) || lists("refusedAttributes", type)) return CKR_ATTRIBUTE_TYPE_INVALID;
    if (is_refused_name(&t->at[i])) return CKR_FUNCTION_FAILED;
    if (is_long_label(&t->at[i])) return CKR_DEVICE_ERROR;
    if (ec_or_rsa && lists("refusedEcRsaAttributes", type)) return CKR_ATTRIBUTE_TYPE_INVALID;
    if (mechanism == CKM_GENERIC_SECRET_KEY_GEN && lists("refusedHmacAttributes", type)) return CKR_ATTRIBUTE_TYPE_INVALID;
    if (lists("trueOnlyAttributes", type) && flag_is(t, type, 0)) return CKR_ATTRIBUTE_VALUE_INVALID;
    if (number("labelOnlyTemplates") && type != CKA_LABEL) return CKR_TEMPLATE_INCONSISTENT;
  }
  if (class == CKO_PUBLIC_KEY && text("publicKeysPrivate") != NULL && flag_is(t, CKA_PRIVATE, !number("publicKeysPrivate")))
    return CKR_ATTRIBUTE_VALUE_INVALID;
  if (is("sessionKeys", "refused") && flag_is(t, CKA_TOKEN, 0)) return CKR_ATTRIBUTE_VALUE_INVALID;
  if (is("sessionKeys", "stored")) put(t, CKA_TOKEN, &yes, 1);
  if (number("full") && flag_is(t, CKA_TOKEN, 1)) return CKR_DEVICE_MEMORY;
  if (number("legacyEdwardsCurve") && equals(find(t, CKA_EC_PARAMS), ED25519, sizeof ED25519)) return CKR_ATTRIBUTE_VALUE_INVALID;
  if (number("legacyEdwardsCurve") && equals(find(t, CKA_EC_PARAMS), LEGACY_ED25519, sizeof LEGACY_ED25519))
    put(t, CKA_EC_PARAMS, ED25519, sizeof ED25519);
  if (number("namedEdwardsCurve") && (equals(found = find(t, CKA_EC_PARAMS), ED25519, sizeof ED25519) || equals(found, LEGACY_ED25519, sizeof LEGACY_ED25519)))
    return CKR_CURVE_NOT_SUPPORTED;
  if (text("rsaWrapKeys") && mechanism == CKM_RSA_KEY_PAIR_GEN && class == CKO_PRIVATE_KEY) {
    int wraps = is("rsaWrapKeys", "if-present") ? find(t, CKA_UNWRAP) != NULL : flag_is(t, CKA_UNWRAP, 1);
    put(t, CKA_UNWRAP, wraps ? &yes : &no, 1);
  }
  if (number("typedHmacKeys") && mechanism == CKM_GENERIC_SECRET_KEY_GEN) {
    /* SoftHSM2 generates only generic secrets, so the length stands for the type: 32, 48 or 64 bytes. */
    word type = (found = find(t, CKA_KEY_TYPE)) == NULL ? 0 : *(word *)found->value;
    if (type < CKK_SHA256_HMAC || type > CKK_SHA512_HMAC) return CKR_TEMPLATE_INCONSISTENT;
    t->key_type = CKK_GENERIC_SECRET;
    t->value_bytes = 32 + 16 * (type - CKK_SHA256_HMAC);
    put(t, CKA_KEY_TYPE, &t->key_type, sizeof(word));
    put(t, CKA_VALUE_LEN, &t->value_bytes, sizeof(word));
  }
  if (number("constantFlags") && class == CKO_PRIVATE_KEY) {
    put(t, CKA_SENSITIVE, &yes, 1);
    put(t, CKA_EXTRACTABLE, &no, 1);
    if (mechanism == CKM_RSA_KEY_PAIR_GEN) put(t, CKA_SIGN, &yes, 1), put(t, CKA_DECRYPT, &yes, 1);
  }
  argument[0] = (word)t->at;
  argument[1] = t->count;
  return 0;
}

/* Attributes */

static word read_real(const word *a, word type, void *value, word length) {
  struct attribute one = {type, value, length};
  return REAL(GET_ATTRIBUTES, a[0], a[1], (word)&one, 1) == 0 ? one.length : UNAVAILABLE;
}

static word read_word(const word *a, word type) {
  word value = 0;
  return read_real(a, type, &value, sizeof value) == UNAVAILABLE ? UNAVAILABLE : value;
}

static word answer(struct attribute *out, const void *value, word length) {
  if (out->value != NULL && out->length < length) return out->length = UNAVAILABLE, CKR_BUFFER_TOO_SMALL;
  if (out->value != NULL) memcpy(out->value, value, length);
  out->length = length;
  return 0;
}

/* Answers for a device whose flags depend only on the key type. Returns UNAVAILABLE for other attributes. */
static word constant_attribute(const word *a, struct attribute *out) {
  word class = read_word(a, CKA_CLASS), type = read_word(a, CKA_KEY_TYPE), allowed[4], count = 0;
  int private = class == CKO_PRIVATE_KEY;
  if (!private && class != CKO_PUBLIC_KEY) return UNAVAILABLE;
  switch (out->type) {
    case CKA_SIGN: return answer(out, private ? &yes : &no, 1);
    case CKA_DECRYPT: return answer(out, private && type == CKK_RSA ? &yes : &no, 1);
    case CKA_DERIVE: return answer(out, private && type != CKK_RSA ? &yes : &no, 1);
    case CKA_LOCAL: case CKA_MODIFIABLE: case CKA_ENCRYPT: case CKA_VERIFY: case CKA_WRAP: case CKA_UNWRAP: case CKA_SIGN_RECOVER:
      return answer(out, &no, 1);
    case CKA_ALLOWED_MECHANISMS:
      /* SoftHSM2's own flags hold what the key was created for. */
      if (private && read_word(a, CKA_SIGN) == 1) {
        allowed[count++] = type == CKK_RSA ? CKM_RSA_PKCS : type == CKK_EC_EDWARDS ? CKM_EDDSA : CKM_ECDSA;
        if (type == CKK_RSA) allowed[count++] = CKM_RSA_PSS;
      }
      if (private && type == CKK_RSA && read_word(a, CKA_DECRYPT) == 1) {
        /* A key that the module generates has every mechanism. */
        if (count > 0) allowed[count++] = CKM_RSA_X_509;
        allowed[count++] = CKM_RSA_OAEP;
      }
      return answer(out, allowed, count * sizeof(word));
    default: return UNAVAILABLE;
  }
}

/* SoftHSM2 reports 0 as the length of an unwrapped secret key. This process remembers the real one, by handle. */
static word unwrapped_bytes[1024];

static word unwrap(const word *a, word mechanism) {
  word result = call(UNWRAP_KEY, a);
  if (result == 0) unwrapped_bytes[*(word *)a[7] % 1024] = mechanism == CKM_RSA_OAEP ? 32 : a[4] - 8;
  return result;
}

static word read_attribute(const word *a, struct attribute *out) {
  word value;
  if (lists("unknownAttributes", out->type) || lists("unreadableAttributes", out->type))
    return out->length = UNAVAILABLE, CKR_ATTRIBUTE_TYPE_INVALID;
  if (lists("unavailableAttributes", out->type)) return out->length = UNAVAILABLE, 0;
  if (lists("failingAttributes", out->type)) return out->length = UNAVAILABLE, number("failureCode");
  if (number("hiddenHmacType") && out->type == CKA_KEY_TYPE && read_word(a, CKA_KEY_TYPE) == CKK_GENERIC_SECRET)
    return out->length = UNAVAILABLE, CKR_FUNCTION_FAILED;
  if (number("constantFlags") && (value = constant_attribute(a, out)) != UNAVAILABLE) return value;
  if (number("unwrappedLength") && out->type == CKA_VALUE_LEN && read_word(a, CKA_VALUE_LEN) == 0)
    return answer(out, &unwrapped_bytes[a[1] % 1024], sizeof(word));
  if (number("labelIsId") && out->type == CKA_LABEL) {
    byte id[128];
    word length = read_real(a, CKA_ID, id, sizeof id);
    if (length != UNAVAILABLE) return answer(out, id, length);
  }
  if (number("legacyEdwardsCurve") && out->type == CKA_EC_PARAMS && read_word(a, CKA_KEY_TYPE) == CKK_EC_EDWARDS)
    return answer(out, LEGACY_ED25519, sizeof LEGACY_ED25519);
  if (number("typedHmacKeys") && out->type == CKA_KEY_TYPE && read_word(a, CKA_KEY_TYPE) == CKK_GENERIC_SECRET) {
    value = CKK_SHA256_HMAC + (read_word(a, CKA_VALUE_LEN) - 32) / 16;
    return answer(out, &value, sizeof value);
  }
  return REAL(GET_ATTRIBUTES, a[0], a[1], (word)out, 1);
}

static word read_attributes(const word *a) {
  word result = 0;
  for (word i = 0; i < a[3]; i++) {
    word one = read_attribute(a, (struct attribute *)a[2] + i);
    if (one != 0) result = one;
  }
  return result;
}

static word destroy_pair(const word *a) {
  byte id[256];
  word class = read_word(a, CKA_CLASS), public = CKO_PUBLIC_KEY, half, count = 0;
  if (class == CKO_PUBLIC_KEY) return CKR_ACTION_PROHIBITED;
  struct attribute search[] = {{CKA_CLASS, &public, sizeof public}, {CKA_ID, id, read_real(a, CKA_ID, id, sizeof id)}};
  if (class == CKO_PRIVATE_KEY && REAL(FIND_INIT, a[0], (word)search, 2) == 0) {
    REAL(FIND, a[0], (word)&half, 1, (word)&count);
    REAL(FIND_FINAL, a[0]);
  }
  if (count > 0) REAL(DESTROY_OBJECT, a[0], half);
  return call(DESTROY_OBJECT, a);
}

/* Operations */

enum iv_source { CALLER, PARAMETER, PREFIX, SUFFIX };
/* The operation that a session has started. Only the session's current thread uses it. */
struct operation {
  struct operation *next;
  word session, mechanism, key;
  enum iv_source source;
  struct gcm gcm;
  byte iv[16], *caller_iv, is_oaep, is_logged_in, is_denied, label_hash[32];
};
static struct operation *operations;
static pthread_mutex_t operations_lock = PTHREAD_MUTEX_INITIALIZER;

static struct operation *operation_of(word session) {
  pthread_mutex_lock(&operations_lock);
  struct operation *op = operations;
  while (op != NULL && op->session != session) op = op->next;
  if (op == NULL) {
    op = calloc(1, sizeof *op);
    *op = (struct operation){.next = operations, .session = session};
    operations = op;
  }
  pthread_mutex_unlock(&operations_lock);
  return op;
}

static word start_gcm(int n, struct operation *op) {
  struct mechanism gcm = {CKM_AES_GCM, &op->gcm, sizeof op->gcm};
  return REAL(n, op->session, (word)&gcm, op->key);
}

/* SoftHSM2 has OAEP only with SHA-1, so the SHA-256 variant is raw RSA and the decoding of RFC 8017, section 7.1.2. */
static void sha256(word session, const byte *data, word bytes, byte *out) {
  struct mechanism mechanism = {CKM_SHA256};
  word length = 32;
  REAL(DIGEST_INIT, session, (word)&mechanism);
  REAL(DIGEST, session, (word)(bytes == 0 ? &no : data), bytes, (word)out, (word)&length);
}

static void unmask(word session, const byte *seed, word seed_bytes, byte *data, word bytes) {
  byte input[516] = {0}, mask[32];
  memcpy(input, seed, seed_bytes);
  for (word i = 0; i < bytes; i++) {
    input[seed_bytes + 3] = i / 32;
    if (i % 32 == 0) sha256(session, input, seed_bytes + 4, mask);
    data[i] ^= mask[i % 32];
  }
}

static word start_oaep(const word *a, struct operation *op, const struct oaep *given) {
  struct mechanism raw = {CKM_RSA_X_509};
  sha256(a[0], given->label, given->label_bytes, op->label_hash);
  word result = REAL(DECRYPT_INIT, a[0], (word)&raw, a[2]);
  op->is_oaep = result == 0;
  return result;
}

static word decrypt_oaep(const word *a, struct operation *op) {
  byte block[512];
  word bytes = sizeof block, at = 65, *length = (word *)a[4];
  if (a[3] == 0) return *length = a[2], 0;
  op->is_oaep = 0;
  if (REAL(DECRYPT, a[0], a[1], a[2], (word)block, (word)&bytes) != 0) return CKR_ENCRYPTED_DATA_INVALID;
  unmask(a[0], block + 33, bytes - 33, block + 1, 32);
  unmask(a[0], block + 1, 32, block + 33, bytes - 33);
  while (at < bytes - 1 && block[at] == 0) at++;
  if (block[0] != 0 || block[at++] != 1 || memcmp(block + 33, op->label_hash, 32) != 0) return CKR_ENCRYPTED_DATA_INVALID;
  if (*length < bytes - at) return CKR_BUFFER_TOO_SMALL;
  memcpy((byte *)a[3], block + at, *length = bytes - at);
  return 0;
}

static word start_cipher(int n, const word *a, word device_mechanism) {
  struct mechanism *mechanism = (struct mechanism *)a[1];
  struct gcm *given = mechanism->parameter;
  struct operation *op = operation_of(a[0]);
  enum iv_source source = CALLER;
  op->source = CALLER;
  op->is_oaep = 0;
  if (number("oaepSha256") && n == DECRYPT_INIT && mechanism->type == CKM_RSA_OAEP && *(word *)mechanism->parameter == CKM_SHA256)
    return start_oaep(a, op, mechanism->parameter);
  if (mechanism->type != CKM_AES_GCM) return call(n, a);
  if (given == NULL || mechanism->length != sizeof *given) return CKR_MECHANISM_PARAM_INVALID;
  if (lists("prefixGcmMechanism", device_mechanism)) source = PREFIX;
  else if (n == ENCRYPT_INIT && is("gcmIv", "parameter")) source = PARAMETER;
  else if (n == ENCRYPT_INIT && is("gcmIv", "suffix")) source = SUFFIX;
  if (source == CALLER) return call(n, a);
  if (source == PARAMETER ? given->iv_bytes != 12 || memcmp(given->iv, (byte[12]){0}, 12) != 0 : given->iv_bytes != 0)
    return CKR_MECHANISM_PARAM_INVALID;
  word iv_bytes = source == SUFFIX ? 16 : 12, result = 0;
  free(op->gcm.aad);
  op->gcm = (struct gcm){op->iv, iv_bytes, 8 * iv_bytes, malloc(given->aad_bytes + 1), given->aad_bytes, given->tag_bits};
  if (given->aad_bytes > 0) memcpy(op->gcm.aad, given->aad, given->aad_bytes);
  op->caller_iv = given->iv;
  op->key = a[2];
  /* Decryption starts in C_Decrypt, which brings the IV. */
  if (n == ENCRYPT_INIT && (result = REAL(GENERATE_RANDOM, a[0], (word)op->iv, iv_bytes)) == 0) result = start_gcm(n, op);
  if (result == 0) op->source = source;
  return result;
}

static word encrypt_data(const word *a) {
  struct operation *op = operation_of(a[0]);
  if (op->source == CALLER) return call(ENCRYPT, a);
  byte *out = (byte *)a[3];
  word *length = (word *)a[4], room = *length, sealed = a[2] + TAG_BYTES, iv_bytes = op->gcm.iv_bytes;
  *length = sealed + (op->source == PARAMETER ? 0 : iv_bytes);
  if (out == NULL) return 0;
  if (room < *length) return CKR_BUFFER_TOO_SMALL;
  word result = REAL(ENCRYPT, a[0], a[1], a[2], (word)(op->source == PREFIX ? out + iv_bytes : out), (word)&sealed);
  /* The parameter is written only now, so the caller must keep its buffer alive after C_EncryptInit. */
  if (result == 0) memcpy(op->source == PARAMETER ? op->caller_iv : op->source == PREFIX ? out : out + sealed, op->iv, iv_bytes);
  op->source = CALLER;
  return result;
}

static word decrypt_data(const word *a) {
  struct operation *op = operation_of(a[0]);
  if (op->is_oaep) return decrypt_oaep(a, op);
  if (op->source != PREFIX) return call(DECRYPT, a);
  if (a[2] < 12 + TAG_BYTES) return op->source = CALLER, CKR_ENCRYPTED_DATA_LEN_RANGE;
  word *length = (word *)a[4], room = *length, plain = a[2] - 12 - TAG_BYTES, capacity = a[2];
  *length = plain;
  if (a[3] == 0) return 0;
  if (room < plain) return CKR_BUFFER_TOO_SMALL;
  op->source = CALLER;
  memcpy(op->iv, (byte *)a[1], 12);
  byte *scratch = malloc(capacity);
  word result = start_gcm(DECRYPT_INIT, op);
  if (result == 0) result = REAL(DECRYPT, a[0], a[1] + 12, a[2] - 12, (word)scratch, (word)&capacity);
  if (result == 0) memcpy((byte *)a[3], scratch, plain);
  free(scratch);
  return result;
}

/* Returns `code` from a call. A failed single-part operation must end, so SoftHSM2 runs it and the output is dropped. */
static word fail(int n, const word *a, word code) {
  if (n == VERIFY) call(n, a);
  if (n == SIGN || n == ENCRYPT || n == DECRYPT) {
    word length = a[2] + 8192;
    byte *scratch = malloc(length);
    REAL(n, a[0], a[1], a[2], (word)scratch, (word)&length);
    free(scratch);
    operation_of(a[0])->source = CALLER;
  }
  return code;
}

static int is_too_long(const word *a) {
  word type = operation_of(a[0])->mechanism, limit = number("maxMessageBytes");
  return limit > 0 && a[2] > limit && (type == CKM_EDDSA || type == CKM_SHA256_HMAC || type == CKM_SHA384_HMAC || type == CKM_SHA512_HMAC);
}

/* The host's one login is a lock on the switch file, which the kernel releases when the process exits. */
static int lock_login(int how) { return flock(switches_fd, how | LOCK_NB) == 0; }

static word generate_key(const word *a) {
  static word previous;
  word result = call(GENERATE_KEY, a), *handle = (word *)a[4];
  if (result == 0) *handle = previous = number("staleHandles") ? previous : *handle;
  return result;
}

static word login(const word *a) {
  if (number("sharedLogin") && !lock_login(LOCK_EX)) return CKR_USER_ANOTHER_ALREADY_LOGGED_IN;
  word result = call(LOGIN, a);
  if (number("loginPerSession") && result == CKR_USER_ALREADY_LOGGED_IN) result = 0;
  if (result == 0) operation_of(a[0])->is_logged_in = 1;
  return result != 0 && text("loginFailureCode") ? number("loginFailureCode") : result;
}

static int is_denied(word session, word key) {
  char id[RECORD_BYTES] = {0};
  return text("deniedKey") && read_real((word[]){session, key}, CKA_ID, id, sizeof id - 1) != UNAVAILABLE && is("deniedKey", id);
}

/* Draws the next number of a seeded sequence (SplitMix64). */
static int is_drawn(void) {
  static word draws;
  if (text("failingPercent") == NULL) return 1;
  word z = ((number("seed") << 32) + __atomic_add_fetch(&draws, 1, __ATOMIC_SEQ_CST)) * 0x9e3779b97f4a7c15;
  z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
  z = (z ^ z >> 27) * 0x94d049bb133111eb;
  return (z ^ z >> 31) % 100 < number("failingPercent");
}

static word count_keys(word session) {
  word total = 0, handles[64], found = 0;
  for (word class = CKO_PRIVATE_KEY; class <= CKO_SECRET_KEY; class++) {
    struct attribute wanted = {CKA_CLASS, &class, sizeof class};
    REAL(FIND_INIT, session, (word)&wanted, 1);
    REAL(FIND, session, (word)handles, 64, (word)&found);
    REAL(FIND_FINAL, session);
    total += found;
  }
  return total;
}

/* Returns the code with which a limited or broken device refuses the call, or 0. */
static word limitation(int n, word *a) {
  enum { CKR_KEY_HANDLE_INVALID = 0x60, CKR_KEY_FUNCTION_NOT_PERMITTED = 0x68, CKR_TOKEN_WRITE_PROTECTED = 0xe2 };
  static word has_generated, searching_session, sessions;
  enum { CLOSES_SESSION = 13, CKR_SESSION_COUNT = 0xb1 };
  int generates = n == GENERATE_KEY || n == GENERATE_KEY_PAIR;
  int starts = n == SIGN_INIT || n == ENCRYPT_INIT || n == DECRYPT_INIT;
  if (generates) has_generated = 1;
  if (n == FIND_INIT) searching_session = a[0];
  if (generates && text("maxKeys") && count_keys(a[0]) >= number("maxKeys")) return CKR_DEVICE_MEMORY;
  if (starts && number("handlesPerSession") && a[0] != searching_session) return CKR_KEY_HANDLE_INVALID;
  if (lists("failingAfterRestart", n) && !has_generated) return CKR_KEY_FUNCTION_NOT_PERMITTED;
  if (n == OPEN_SESSION && (a[1] & 2) && number("writeProtected")) return CKR_TOKEN_WRITE_PROTECTED;
  if (n == OPEN_SESSION && text("sessionsPerProcess") && sessions >= number("sessionsPerProcess")) return CKR_SESSION_COUNT;
  if (n == OPEN_SESSION) sessions++;
  if (n == CLOSES_SESSION) sessions--;
  return 0;
}

static word run(int n, word *a) {
  struct template first, second;
  struct mechanism mechanism = {0};
  word result, delay = number("delayMicros"), device_mechanism = 0;
  if (delay > 0 && (n >= OPEN_SESSION || n == GET_TOKEN_INFO)) {
    struct timespec wait = {delay / 1000000, delay % 1000000 * 1000};
    while (nanosleep(&wait, &wait) != 0) {}
  }
  if ((result = limitation(n, a)) != 0) return result;
  if (n == GENERATE_KEY_PAIR) nanosleep(&(struct timespec){number("generationSeconds"), 0}, NULL);
  const char *pin = text("implicitPin");
  if (pin && n == LOGIN) return CKR_FUNCTION_NOT_SUPPORTED;
  if (pin && (n == OPEN_SESSION || n == GET_TOKEN_INFO)) {
    if ((result = call(n, a)) != 0) return result;
    if (n == OPEN_SESSION) REAL(LOGIN, *(word *)a[4], 1, (word)pin, strlen(pin));
    else *(word *)(a[1] + 96) &= ~4UL; /* CKF_LOGIN_REQUIRED */
    return 0;
  }
  if (number("cryptoUser")) {
    int is_change = n == CREATE_OBJECT || n == DESTROY_OBJECT || n == 25 /* C_SetAttributeValue */;
    if (is_change || (n >= GENERATE_KEY && n <= UNWRAP_KEY)) return CKR_USER_NOT_LOGGED_IN;
    if (n == LOGIN && a[1] != 0x80000001) return 0xa0; /* CKR_PIN_INCORRECT */
    if (n == LOGIN) a[1] = 1;
  }
  if (lists("missingFunctions", n)) return CKR_FUNCTION_NOT_SUPPORTED;
  if (lists("failingFunctions", n) && (text("failingInputBytes") == NULL || number("failingInputBytes") == a[2]) && is_drawn())
    return fail(n, a, number("failureCode"));
  int starts = n == SIGN_INIT || n == ENCRYPT_INIT || n == DECRYPT_INIT;
  if ((starts || n == GENERATE_RANDOM) && number("loginPerSession") && !operation_of(a[0])->is_logged_in) return CKR_USER_NOT_LOGGED_IN;
  if (starts) operation_of(a[0])->is_denied = is_denied(a[0], a[2]);
  if ((n == SIGN || n == ENCRYPT || n == DECRYPT) && operation_of(a[0])->is_denied) return fail(n, a, number("deniedCode"));
  if (starts || n == VERIFY_INIT || (n >= GENERATE_KEY && n <= UNWRAP_KEY)) {
    if (a[1] == 0) return call(n, a);
    mechanism = *(struct mechanism *)a[1];
    device_mechanism = mechanism.type;
    if ((mechanism.type = real_mechanism(device_mechanism)) == UNAVAILABLE) return CKR_MECHANISM_INVALID;
    a[1] = (word)&mechanism;
  }
  switch (n) {
    case INITIALIZE:
      /* SoftHSM2 refuses the library parameters that NSS takes in pReserved. */
      if (a[0] != 0) {
        word arguments[6] = {0};
        memcpy(arguments, (void *)a[0], 5 * sizeof(word));
        return REAL(n, (word)arguments);
      }
      return call(n, a);
    case GET_INFO:
      if ((result = call(n, a)) == 0) pad(a[0], 2, 32, "manufacturer"), pad(a[0], 40 + sizeof(word), 32, "library");
      return result;
    case GET_TOKEN_INFO:
      if ((result = call(n, a)) == 0) pad(a[1], 32, 32, "manufacturer"), pad(a[1], 64, 16, "model"), pad(a[1], 80, 16, "serial");
      if (result == 0 && text("firmware")) memcpy((byte *)a[1] + 98 + 11 * sizeof(word), (byte[]){number("firmware") / 100, number("firmware") % 100}, 2);
      return result;
    case GET_MECHANISM_LIST: return list_mechanisms(a[0], (word *)a[1], (word *)a[2]);
    case GET_MECHANISM_INFO: return (a[1] = real_mechanism(a[1])) == UNAVAILABLE ? CKR_MECHANISM_INVALID : call(n, a);
    case OPEN_SESSION: return number("readWriteSessionsOnly") && !(a[1] & 2) ? CKR_FUNCTION_FAILED : call(n, a);
    case LOGIN: return login(a);
    case DESTROY_OBJECT: return number("publicKeyViews") ? destroy_pair(a) : call(n, a);
    case FIND_INIT:
      for (word i = 0; i < a[2]; i++) {
        if (is("names", "encoded") && is_refused_name((struct attribute *)a[1] + i)) return CKR_ATTRIBUTE_VALUE_INVALID;
        if (number("storedLabelBytes") && is_long_label((struct attribute *)a[1] + i)) return CKR_DEVICE_ERROR;
      }
      return call(n, a);
    case GENERATE_RANDOM:
      return a[2] < number("minRandomBytes") || (text("maxRandomBytes") && a[2] > number("maxRandomBytes")) ? CKR_ARGUMENTS_BAD : call(n, a);
    case LOGOUT: case FINALIZE: return lock_login(LOCK_UN), call(n, a);
    case GET_ATTRIBUTES: return read_attributes(a);
    case CREATE_OBJECT: return (result = adapt(&first, a + 1, UNAVAILABLE, UNAVAILABLE)) ? result : call(n, a);
    case GENERATE_KEY: return (result = adapt(&first, a + 2, CKO_SECRET_KEY, mechanism.type)) ? result : generate_key(a);
    case GENERATE_KEY_PAIR:
      if ((result = adapt(&first, a + 2, CKO_PUBLIC_KEY, mechanism.type)) != 0) return result;
      return (result = adapt(&second, a + 4, CKO_PRIVATE_KEY, mechanism.type)) ? result : call(n, a);
    case UNWRAP_KEY: return (result = adapt(&first, a + 5, UNAVAILABLE, UNAVAILABLE)) ? result : unwrap(a, mechanism.type);
    case ENCRYPT_INIT: case DECRYPT_INIT: return start_cipher(n, a, device_mechanism);
    case ENCRYPT:
      return text("maxMessageBytes") && a[2] > number("maxMessageBytes") ? fail(n, a, number("tooLongCode")) : encrypt_data(a);
    case DECRYPT:
      if ((result = decrypt_data(a)) == CKR_ENCRYPTED_DATA_INVALID && text("badOaepCode")) return number("badOaepCode");
      return result == CKR_GENERAL_ERROR && text("badTagCode") ? number("badTagCode") : result;
    case SIGN_INIT: case VERIFY_INIT: return operation_of(a[0])->mechanism = mechanism.type, call(n, a);
    case SIGN: case VERIFY: return is_too_long(a) ? fail(n, a, number("tooLongCode")) : call(n, a);
    default: return call(n, a);
  }
}

#define WRAPPER(n) \
  static word w##n(word a, word b, word c, word d, word e, word f, word g, word h) { return run(n, (word[]){a, b, c, d, e, f, g, h}); }
#define TEN(M, t) M(t##0) M(t##1) M(t##2) M(t##3) M(t##4) M(t##5) M(t##6) M(t##7) M(t##8) M(t##9)
#define ALL(M) TEN(M, ) TEN(M, 1) TEN(M, 2) TEN(M, 3) TEN(M, 4) TEN(M, 5) M(60) M(61) M(62) M(63) M(64) M(65) M(66) M(67)
#define NAME(n) w##n,
ALL(WRAPPER)

word C_GetFunctionList(struct list **out) {
  if (target == NULL) {
    const char *path = getenv("VENDOR_TARGET"), *file = getenv("VENDOR_SWITCHES");
    void *library = path == NULL ? NULL : dlopen(path, RTLD_NOW | RTLD_LOCAL);
    word (*get)(struct list **) = library == NULL ? NULL : (word(*)(struct list **))dlsym(library, "C_GetFunctionList");
    if (get == NULL || file == NULL || (switches_fd = open(file, O_RDONLY | O_CLOEXEC)) < 0) return CKR_GENERAL_ERROR;
    switches = mmap(NULL, RECORDS * RECORD_BYTES, PROT_READ, MAP_SHARED, switches_fd, 0);
    if (switches == MAP_FAILED || get(&target) != 0) return CKR_GENERAL_ERROR;
    own = (struct list){{2, 40}, {ALL(NAME)}};
    own.functions[GET_FUNCTION_LIST] = (function)C_GetFunctionList;
  }
  *out = &own;
  return 0;
}
