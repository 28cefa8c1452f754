/*
 * A PKCS#11 token whose cost does not grow with its number of keys, as SoftHSM2's does. It offers P-256 and AES-256-GCM.
 *
 * The device is the file that the macro DEVICE names. Every process maps it as `struct device`, so nothing is loaded at start.
 * A writer links a complete object into the index with one atomic step, so a process may be killed at any point.
 * Sessions, session objects and the login belong to one process.
 *
 * It protects nothing: key wrap and RSA transport keys only have the shape that replication needs.
 * It uses the OpenSSL of the Node process that loads it. flat-cryptoki.ts compiles and controls it.
 */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <fcntl.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "pkcs11/pkcs11.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define REQUIRE(condition, code) do { if (!(condition)) return code; } while (0)
#define TRY(call) do { CK_RV result = (call); if (result != CKR_OK) return result; } while (0)

enum { SLOT = 1, SESSIONS = 256, TOKEN_OBJECTS = 32768, SESSION_OBJECTS = 256, BUCKETS = 65536 };
enum { KEY_BYTES = 32, IV_BYTES = 12, TAG_BYTES = 16, MARK_BYTES = 8, MODULUS_BYTES = 384, AES_KWP = 0x210b };

struct object {
  bool exists;
  unsigned next; /* the next handle in the same bucket, or 0 */
  unsigned attribute_count, bytes_used;
  struct { unsigned type; unsigned short offset, length; } attributes[40];
  CK_BYTE bytes[768];
  CK_BYTE secret[KEY_BYTES];
};

/* flat-cryptoki.ts knows the offsets up to `pin`. */
static struct device {
  atomic_uint delay_micros, calls;
  char label[16], pin[64];
  atomic_uint last_handle;
  atomic_uint buckets[BUCKETS]; /* by CKA_ID */
  struct object objects[TOKEN_OBJECTS];
} *device;

enum operation { NONE, SEARCH, SIGN, ENCRYPT, DECRYPT };

static struct session {
  atomic_bool is_open;
  enum operation operation;
  struct object *key, wanted;
  CK_OBJECT_HANDLE candidate;
  CK_BYTE iv[IV_BYTES], *aad;
  CK_ULONG aad_length;
} sessions[SESSIONS];

/* Their handles follow those of the token objects. Searches do not find them. */
static struct { atomic_ulong owner; struct object object; } session_objects[SESSION_OBJECTS];
static atomic_bool is_logged_in;
static EC_GROUP *p256;

/* Objects */

/* Returns an attribute, whose pValue is NULL if the object lacks it. The value that was set last wins. */
static CK_ATTRIBUTE get(struct object *object, CK_ATTRIBUTE_TYPE type) {
  for (unsigned i = object->attribute_count; i-- > 0;) {
    if (object->attributes[i].type != type) continue;
    return (CK_ATTRIBUTE){type, object->bytes + object->attributes[i].offset, object->attributes[i].length};
  }
  return (CK_ATTRIBUTE){type, NULL, 0};
}

static bool is_true(struct object *object, CK_ATTRIBUTE_TYPE type) {
  CK_BBOOL *value = get(object, type).pValue;
  return value != NULL && *value;
}

static CK_RV set(struct object *object, CK_ATTRIBUTE_TYPE type, const void *value, CK_ULONG length) {
  REQUIRE(object->attribute_count < COUNT(object->attributes), CKR_DEVICE_MEMORY);
  REQUIRE(length <= sizeof object->bytes - object->bytes_used, CKR_DEVICE_MEMORY);
  unsigned i = object->attribute_count++;
  object->attributes[i].type = type;
  object->attributes[i].offset = object->bytes_used;
  object->attributes[i].length = length;
  if (length > 0) memcpy(object->bytes + object->bytes_used, value, length);
  object->bytes_used += length;
  return CKR_OK;
}

static CK_RV set_flag(struct object *object, CK_ATTRIBUTE_TYPE type, CK_BBOOL value) {
  return set(object, type, &value, sizeof value);
}

static CK_RV from_template(struct object *object, CK_ATTRIBUTE *template, CK_ULONG count) {
  memset(object, 0, sizeof *object);
  for (CK_ULONG i = 0; i < count; i++) TRY(set(object, template[i].type, template[i].pValue, template[i].ulValueLen));
  return CKR_OK;
}

static bool has(struct object *object, CK_ATTRIBUTE wanted) {
  CK_ATTRIBUTE own = get(object, wanted.type);
  if (own.pValue == NULL || own.ulValueLen != wanted.ulValueLen) return false;
  return memcmp(own.pValue, wanted.pValue, own.ulValueLen) == 0;
}

static atomic_uint *bucket_of(CK_ATTRIBUTE id) {
  unsigned hash = 0;
  for (CK_ULONG i = 0; i < id.ulValueLen; i++) hash = 31 * hash + ((CK_BYTE *)id.pValue)[i];
  return &device->buckets[hash % BUCKETS];
}

static struct object *object_of(CK_OBJECT_HANDLE handle) {
  if (handle >= TOKEN_OBJECTS + SESSION_OBJECTS) return NULL;
  struct object *object = handle < TOKEN_OBJECTS ? &device->objects[handle] : &session_objects[handle - TOKEN_OBJECTS].object;
  return object->exists ? object : NULL;
}

static CK_RV store_on_token(struct object *object, CK_OBJECT_HANDLE *handle) {
  *handle = ++device->last_handle;
  REQUIRE(*handle < TOKEN_OBJECTS, CKR_DEVICE_MEMORY);
  struct object *stored = &device->objects[*handle];
  *stored = *object;
  atomic_uint *bucket = bucket_of(get(object, CKA_ID));
  /* A failed exchange puts the bucket's present head in `next`. */
  while (!atomic_compare_exchange_weak(bucket, &stored->next, *handle)) {}
  stored->exists = true;
  return CKR_OK;
}

static CK_RV store(CK_SESSION_HANDLE session, struct object *object, CK_OBJECT_HANDLE *handle) {
  if (is_true(object, CKA_TOKEN)) return store_on_token(object, handle);
  for (unsigned i = 0; i < SESSION_OBJECTS; i++) {
    CK_SESSION_HANDLE nobody = 0;
    if (!atomic_compare_exchange_strong(&session_objects[i].owner, &nobody, session)) continue;
    session_objects[i].object = *object;
    session_objects[i].object.exists = true;
    *handle = TOKEN_OBJECTS + i;
    return CKR_OK;
  }
  return CKR_DEVICE_MEMORY;
}

static void release_session_object(unsigned index) {
  session_objects[index].object.exists = false;
  session_objects[index].owner = 0;
}

/* The start of every call that would reach a network HSM */

static void round_trip(void) {
  unsigned micros = device->delay_micros;
  device->calls++;
  if (micros > 0) usleep(micros);
}

static CK_RV enter(CK_SESSION_HANDLE session) {
  round_trip();
  return session < SESSIONS && sessions[session].is_open ? CKR_OK : CKR_SESSION_HANDLE_INVALID;
}

static CK_RV enter_as_user(CK_SESSION_HANDLE session) {
  TRY(enter(session));
  return is_logged_in ? CKR_OK : CKR_USER_NOT_LOGGED_IN;
}

static CK_RV enter_operation(CK_SESSION_HANDLE session, enum operation operation) {
  TRY(enter_as_user(session));
  if (sessions[session].operation == operation) return CKR_OK;
  return operation == NONE ? CKR_OPERATION_ACTIVE : CKR_OPERATION_NOT_INITIALIZED;
}

/* Reports the length of a result, and checks that the caller's buffer, if any, can take it. */
static CK_RV announce(const void *output, CK_ULONG *length, CK_ULONG needed) {
  bool is_short = output != NULL && *length < needed;
  *length = needed;
  return is_short ? CKR_BUFFER_TOO_SMALL : CKR_OK;
}

/* The library and its token */

#define PAD(field, text) (memset(field, ' ', sizeof field), memcpy(field, text, strlen(text)))

static CK_RV initialize(void *arguments) {
  if (device != NULL) return CKR_OK;
  int file = open(DEVICE, O_RDWR);
  REQUIRE(file >= 0, CKR_DEVICE_ERROR);
  void *mapped = MAP_FAILED;
  if (ftruncate(file, sizeof *device) == 0) mapped = mmap(NULL, sizeof *device, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  close(file);
  REQUIRE(mapped != MAP_FAILED, CKR_DEVICE_ERROR);
  device = mapped;
  p256 = EC_GROUP_new_by_curve_name(NID_X9_62_prime256v1);
  return CKR_OK;
}

static CK_RV get_info(CK_INFO *info) {
  *info = (CK_INFO){.cryptokiVersion = {2, 40}, .libraryVersion = {1, 0}};
  PAD(info->manufacturerID, "Lastmile tests");
  PAD(info->libraryDescription, "flat-cryptoki");
  return CKR_OK;
}

static CK_RV get_slot_list(CK_BBOOL with_token, CK_SLOT_ID *slots, CK_ULONG *count) {
  TRY(announce(slots, count, 1));
  if (slots != NULL) slots[0] = SLOT;
  return CKR_OK;
}

static CK_RV get_slot_info(CK_SLOT_ID slot, CK_SLOT_INFO *info) {
  *info = (CK_SLOT_INFO){.flags = CKF_TOKEN_PRESENT | CKF_HW_SLOT};
  PAD(info->manufacturerID, "Lastmile tests");
  PAD(info->slotDescription, "flat-cryptoki");
  return CKR_OK;
}

static CK_RV get_token_info(CK_SLOT_ID slot, CK_TOKEN_INFO *info) {
  round_trip();
  *info = (CK_TOKEN_INFO){
      .flags = CKF_RNG | CKF_LOGIN_REQUIRED | CKF_USER_PIN_INITIALIZED | CKF_TOKEN_INITIALIZED,
      .ulMinPinLen = 1,
      .ulMaxPinLen = sizeof device->pin - 1,
      .firmwareVersion = {1, 0},
  };
  PAD(info->label, device->label);
  PAD(info->serialNumber, device->label);
  PAD(info->manufacturerID, "Lastmile tests");
  PAD(info->model, "flat-cryptoki");
  PAD(info->utcTime, "");
  return CKR_OK;
}

static const struct { CK_MECHANISM_TYPE type; CK_MECHANISM_INFO info; } mechanisms[] = {
    {CKM_EC_KEY_PAIR_GEN, {256, 256, CKF_GENERATE_KEY_PAIR}},
    {CKM_ECDSA, {256, 256, CKF_SIGN}},
    {CKM_AES_KEY_GEN, {32, 32, CKF_GENERATE}},
    {CKM_AES_GCM, {32, 32, CKF_ENCRYPT | CKF_DECRYPT}},
    {AES_KWP, {32, 32, CKF_WRAP | CKF_UNWRAP}},
    {CKM_RSA_PKCS_KEY_PAIR_GEN, {3072, 3072, CKF_GENERATE_KEY_PAIR}},
    {CKM_RSA_PKCS_OAEP, {3072, 3072, CKF_WRAP | CKF_UNWRAP}},
};

static CK_RV get_mechanism_list(CK_SLOT_ID slot, CK_MECHANISM_TYPE *types, CK_ULONG *count) {
  TRY(announce(types, count, COUNT(mechanisms)));
  if (types == NULL) return CKR_OK;
  for (unsigned i = 0; i < COUNT(mechanisms); i++) types[i] = mechanisms[i].type;
  return CKR_OK;
}

static CK_RV get_mechanism_info(CK_SLOT_ID slot, CK_MECHANISM_TYPE type, CK_MECHANISM_INFO *info) {
  for (unsigned i = 0; i < COUNT(mechanisms); i++) {
    if (mechanisms[i].type != type) continue;
    *info = mechanisms[i].info;
    return CKR_OK;
  }
  return CKR_MECHANISM_INVALID;
}

/* Sessions and the PIN */

static CK_RV open_session(CK_SLOT_ID slot, CK_FLAGS flags, void *application, CK_NOTIFY notify, CK_SESSION_HANDLE *session) {
  round_trip();
  for (*session = 1; *session < SESSIONS; ++*session)
    if (!atomic_exchange(&sessions[*session].is_open, true)) return CKR_OK;
  return CKR_SESSION_COUNT;
}

static void release_session(CK_SESSION_HANDLE session) {
  for (unsigned i = 0; i < SESSION_OBJECTS; i++)
    if (session_objects[i].owner == session) release_session_object(i);
  sessions[session].operation = NONE;
  sessions[session].is_open = false;
}

static CK_RV close_session(CK_SESSION_HANDLE session) {
  TRY(enter(session));
  release_session(session);
  return CKR_OK;
}

static CK_RV close_all_sessions(CK_SLOT_ID slot) {
  for (unsigned session = 1; session < SESSIONS; session++) release_session(session);
  is_logged_in = false;
  return CKR_OK;
}

static CK_RV finalize(void *reserved) { return close_all_sessions(SLOT); }

static CK_RV get_session_info(CK_SESSION_HANDLE session, CK_SESSION_INFO *info) {
  TRY(enter(session));
  CK_STATE state = is_logged_in ? CKS_RW_USER_FUNCTIONS : CKS_RW_PUBLIC_SESSION;
  *info = (CK_SESSION_INFO){.slotID = SLOT, .state = state, .flags = CKF_SERIAL_SESSION | CKF_RW_SESSION};
  return CKR_OK;
}

static bool is_pin(CK_BYTE *pin, CK_ULONG length) {
  return length == strlen(device->pin) && memcmp(pin, device->pin, length) == 0;
}

static CK_RV login(CK_SESSION_HANDLE session, CK_USER_TYPE user, CK_BYTE *pin, CK_ULONG length) {
  TRY(enter(session));
  REQUIRE(!is_logged_in, CKR_USER_ALREADY_LOGGED_IN);
  REQUIRE(is_pin(pin, length), CKR_PIN_INCORRECT);
  is_logged_in = true;
  return CKR_OK;
}

static CK_RV logout(CK_SESSION_HANDLE session) {
  TRY(enter_as_user(session));
  is_logged_in = false;
  return CKR_OK;
}

static CK_RV set_pin(CK_SESSION_HANDLE session, CK_BYTE *old, CK_ULONG old_length, CK_BYTE *pin, CK_ULONG length) {
  TRY(enter(session));
  REQUIRE(is_pin(old, old_length), CKR_PIN_INCORRECT);
  REQUIRE(length < sizeof device->pin, CKR_PIN_LEN_RANGE);
  memset(device->pin, 0, sizeof device->pin);
  memcpy(device->pin, pin, length);
  return CKR_OK;
}

/* Searches and attributes */

/* A search by CKA_ID walks one bucket. Any other walks the token, newest object first. */
static CK_RV find_init(CK_SESSION_HANDLE session, CK_ATTRIBUTE *template, CK_ULONG count) {
  TRY(enter_operation(session, NONE));
  struct session *search = &sessions[session];
  TRY(from_template(&search->wanted, template, count));
  CK_ATTRIBUTE id = get(&search->wanted, CKA_ID);
  search->candidate = id.pValue == NULL ? device->last_handle : *bucket_of(id);
  if (search->candidate >= TOKEN_OBJECTS) search->candidate = TOKEN_OBJECTS - 1;
  search->operation = SEARCH;
  return CKR_OK;
}

static bool matches(struct object *object, struct object *wanted) {
  for (unsigned i = 0; i < wanted->attribute_count; i++)
    if (!has(object, get(wanted, wanted->attributes[i].type))) return false;
  return true;
}

static CK_RV find(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE *found, CK_ULONG limit, CK_ULONG *count) {
  TRY(enter_operation(session, SEARCH));
  struct session *search = &sessions[session];
  bool is_by_id = get(&search->wanted, CKA_ID).pValue != NULL;
  *count = 0;
  while (search->candidate != 0 && *count < limit) {
    struct object *object = &device->objects[search->candidate];
    if (object->exists && matches(object, &search->wanted)) found[(*count)++] = search->candidate;
    search->candidate = is_by_id ? object->next : search->candidate - 1;
  }
  return CKR_OK;
}

static CK_RV find_final(CK_SESSION_HANDLE session) {
  TRY(enter_operation(session, SEARCH));
  sessions[session].operation = NONE;
  return CKR_OK;
}

static CK_RV read_attribute(struct object *object, CK_ATTRIBUTE *wanted) {
  REQUIRE(wanted->type != CKA_VALUE || !is_true(object, CKA_SENSITIVE), CKR_ATTRIBUTE_SENSITIVE);
  CK_ATTRIBUTE own = get(object, wanted->type);
  REQUIRE(own.pValue != NULL, CKR_ATTRIBUTE_TYPE_INVALID);
  TRY(announce(wanted->pValue, &wanted->ulValueLen, own.ulValueLen));
  if (wanted->pValue != NULL) memcpy(wanted->pValue, own.pValue, own.ulValueLen);
  return CKR_OK;
}

/* As the standard requires, one unreadable attribute does not keep the others from being read. */
static CK_RV get_attributes(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE handle, CK_ATTRIBUTE *template, CK_ULONG count) {
  TRY(enter_as_user(session));
  struct object *object = object_of(handle);
  REQUIRE(object != NULL, CKR_OBJECT_HANDLE_INVALID);
  CK_RV overall = CKR_OK;
  for (CK_ULONG i = 0; i < count; i++) {
    CK_RV result = read_attribute(object, &template[i]);
    if (result == CKR_OK) continue;
    template[i].ulValueLen = CK_UNAVAILABLE_INFORMATION;
    overall = result;
  }
  return overall;
}

/* New keys */

static CK_RV create_object(CK_SESSION_HANDLE session, CK_ATTRIBUTE *template, CK_ULONG count, CK_OBJECT_HANDLE *handle) {
  TRY(enter_as_user(session));
  struct object object;
  TRY(from_template(&object, template, count));
  return store(session, &object, handle);
}

static CK_RV destroy_object(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE handle) {
  TRY(enter_as_user(session));
  REQUIRE(object_of(handle) != NULL, CKR_OBJECT_HANDLE_INVALID);
  if (handle < TOKEN_OBJECTS) device->objects[handle].exists = false;
  else release_session_object(handle - TOKEN_OBJECTS);
  return CKR_OK;
}

static const CK_BYTE P256_OID[] = {0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07};

static bool is_type(struct object *key, CK_KEY_TYPE type) {
  return has(key, (CK_ATTRIBUTE){CKA_KEY_TYPE, &type, sizeof type});
}

/* Builds a private or secret key with the attributes that a token adds. Without `unwrapped`, its value is random. */
static CK_RV new_key(struct object *key, CK_ATTRIBUTE *template, CK_ULONG count, const CK_BYTE *unwrapped) {
  bool is_local = unwrapped == NULL;
  TRY(from_template(key, template, count));
  if (is_local) RAND_bytes(key->secret, KEY_BYTES);
  else memcpy(key->secret, unwrapped, KEY_BYTES);
  TRY(set_flag(key, CKA_LOCAL, is_local));
  TRY(set_flag(key, CKA_ALWAYS_SENSITIVE, is_local && is_true(key, CKA_SENSITIVE)));
  TRY(set_flag(key, CKA_NEVER_EXTRACTABLE, is_local && !is_true(key, CKA_EXTRACTABLE)));
  if (is_type(key, CKK_AES)) return set(key, CKA_VALUE_LEN, &(CK_ULONG){KEY_BYTES}, sizeof(CK_ULONG));
  if (is_type(key, CKK_EC)) TRY(set(key, CKA_EC_PARAMS, P256_OID, sizeof P256_OID));
  return set_flag(key, CKA_ALWAYS_AUTHENTICATE, false);
}

static CK_RV generate_key(CK_SESSION_HANDLE session, CK_MECHANISM *how, CK_ATTRIBUTE *template, CK_ULONG count, CK_OBJECT_HANDLE *handle) {
  TRY(enter_as_user(session));
  REQUIRE(how->mechanism == CKM_AES_KEY_GEN, CKR_MECHANISM_INVALID);
  struct object key;
  TRY(new_key(&key, template, count, NULL));
  return store(session, &key, handle);
}

static CK_RV set_point(struct object *public_key, struct object *private_key) {
  REQUIRE(has(public_key, (CK_ATTRIBUTE){CKA_EC_PARAMS, (void *)P256_OID, sizeof P256_OID}), CKR_DOMAIN_PARAMS_INVALID);
  CK_BYTE octet_string[2 + 65] = {0x04, 65};
  BIGNUM *scalar = BN_bin2bn(private_key->secret, KEY_BYTES, NULL);
  EC_POINT *point = EC_POINT_new(p256);
  EC_POINT_mul(p256, point, scalar, NULL, NULL, NULL);
  EC_POINT_point2oct(p256, point, POINT_CONVERSION_UNCOMPRESSED, octet_string + 2, 65, NULL);
  EC_POINT_free(point);
  BN_free(scalar);
  return set(public_key, CKA_EC_POINT, octet_string, sizeof octet_string);
}

/* A real transport key would take longer than all else in a replication, so the modulus is a random odd number. */
static CK_RV set_modulus(struct object *public_key, struct object *private_key) {
  REQUIRE(is_true(private_key, CKA_UNWRAP), CKR_TEMPLATE_INCONSISTENT);
  CK_BYTE modulus[MODULUS_BYTES];
  RAND_bytes(modulus, sizeof modulus);
  modulus[0] |= 0x80;
  modulus[MODULUS_BYTES - 1] |= 1;
  TRY(set(public_key, CKA_MODULUS, modulus, sizeof modulus));
  return set(private_key, CKA_MODULUS, modulus, sizeof modulus);
}

static CK_RV generate_key_pair(CK_SESSION_HANDLE session, CK_MECHANISM *how, CK_ATTRIBUTE *public_template, CK_ULONG public_count,
                               CK_ATTRIBUTE *private_template, CK_ULONG private_count, CK_OBJECT_HANDLE *public_handle,
                               CK_OBJECT_HANDLE *private_handle) {
  TRY(enter_as_user(session));
  struct object public_key, private_key;
  TRY(from_template(&public_key, public_template, public_count));
  TRY(new_key(&private_key, private_template, private_count, NULL));
  if (how->mechanism == CKM_EC_KEY_PAIR_GEN) TRY(set_point(&public_key, &private_key));
  else if (how->mechanism == CKM_RSA_PKCS_KEY_PAIR_GEN) TRY(set_modulus(&public_key, &private_key));
  else return CKR_MECHANISM_INVALID;
  TRY(store(session, &public_key, public_handle));
  return store(session, &private_key, private_handle);
}

/* A wrapped key is this mark of the wrapping key, and then the plain value. Unwrapping with another key fails. */
static const CK_BYTE *mark_of(struct object *wrapping) {
  CK_BYTE *modulus = get(wrapping, CKA_MODULUS).pValue;
  return modulus == NULL ? wrapping->secret : modulus;
}

static CK_RV usable_key(CK_OBJECT_HANDLE handle, CK_ATTRIBUTE_TYPE usage, struct object **key) {
  *key = object_of(handle);
  REQUIRE(*key != NULL, CKR_KEY_HANDLE_INVALID);
  return is_true(*key, usage) ? CKR_OK : CKR_KEY_FUNCTION_NOT_PERMITTED;
}

static CK_RV wrap_key(CK_SESSION_HANDLE session, CK_MECHANISM *how, CK_OBJECT_HANDLE wrapping_handle, CK_OBJECT_HANDLE handle,
                      CK_BYTE *output, CK_ULONG *length) {
  TRY(enter_as_user(session));
  struct object *wrapping, *key;
  TRY(usable_key(wrapping_handle, CKA_WRAP, &wrapping));
  TRY(usable_key(handle, CKA_EXTRACTABLE, &key));
  TRY(announce(output, length, MARK_BYTES + KEY_BYTES));
  if (output == NULL) return CKR_OK;
  memcpy(output, mark_of(wrapping), MARK_BYTES);
  memcpy(output + MARK_BYTES, key->secret, KEY_BYTES);
  return CKR_OK;
}

static CK_RV unwrap_key(CK_SESSION_HANDLE session, CK_MECHANISM *how, CK_OBJECT_HANDLE wrapping_handle, CK_BYTE *wrapped,
                        CK_ULONG length, CK_ATTRIBUTE *template, CK_ULONG count, CK_OBJECT_HANDLE *handle) {
  TRY(enter_as_user(session));
  struct object *wrapping, key;
  TRY(usable_key(wrapping_handle, CKA_UNWRAP, &wrapping));
  REQUIRE(length == MARK_BYTES + KEY_BYTES, CKR_WRAPPED_KEY_LEN_RANGE);
  REQUIRE(memcmp(wrapped, mark_of(wrapping), MARK_BYTES) == 0, CKR_WRAPPED_KEY_INVALID);
  TRY(new_key(&key, template, count, wrapped + MARK_BYTES));
  return store(session, &key, handle);
}

/* Key use */

static CK_RV sign_init(CK_SESSION_HANDLE session, CK_MECHANISM *how, CK_OBJECT_HANDLE key) {
  TRY(enter_operation(session, NONE));
  REQUIRE(how != NULL && how->mechanism == CKM_ECDSA, CKR_MECHANISM_INVALID);
  TRY(usable_key(key, CKA_SIGN, &sessions[session].key));
  sessions[session].operation = SIGN;
  return CKR_OK;
}

static CK_RV sign(CK_SESSION_HANDLE session, CK_BYTE *digest, CK_ULONG digest_length, CK_BYTE *output, CK_ULONG *length) {
  TRY(enter_operation(session, SIGN));
  TRY(announce(output, length, 2 * KEY_BYTES));
  if (output == NULL) return CKR_OK;
  sessions[session].operation = NONE;
  EC_KEY *key = EC_KEY_new();
  EC_KEY_set_group(key, p256);
  EC_KEY_oct2priv(key, sessions[session].key->secret, KEY_BYTES);
  ECDSA_SIG *signature = ECDSA_do_sign(digest, digest_length, key);
  EC_KEY_free(key);
  REQUIRE(signature != NULL, CKR_FUNCTION_FAILED);
  BN_bn2binpad(ECDSA_SIG_get0_r(signature), output, KEY_BYTES);
  BN_bn2binpad(ECDSA_SIG_get0_s(signature), output + KEY_BYTES, KEY_BYTES);
  ECDSA_SIG_free(signature);
  return CKR_OK;
}

static CK_RV gcm_init(enum operation operation, CK_SESSION_HANDLE session, CK_MECHANISM *how, CK_OBJECT_HANDLE key) {
  TRY(enter_operation(session, NONE));
  REQUIRE(how != NULL && how->mechanism == CKM_AES_GCM, CKR_MECHANISM_INVALID);
  CK_GCM_PARAMS *parameters = how->pParameter;
  REQUIRE(how->ulParameterLen == sizeof *parameters && parameters->ulIvLen == IV_BYTES, CKR_MECHANISM_PARAM_INVALID);
  struct session *state = &sessions[session];
  TRY(usable_key(key, operation == ENCRYPT ? CKA_ENCRYPT : CKA_DECRYPT, &state->key));
  memcpy(state->iv, parameters->pIv, IV_BYTES);
  OPENSSL_free(state->aad);
  state->aad = OPENSSL_memdup(parameters->pAAD, parameters->ulAADLen);
  state->aad_length = parameters->ulAADLen;
  state->operation = operation;
  return CKR_OK;
}

/* Ends the session's operation. Encryption writes `tag`, and decryption checks it. */
static bool run_gcm(struct session *state, CK_BYTE *input, CK_ULONG length, CK_BYTE *output, CK_BYTE *tag) {
  bool encrypts = state->operation == ENCRYPT;
  int written;
  EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
  EVP_CipherInit(cipher, EVP_aes_256_gcm(), state->key->secret, state->iv, encrypts);
  if (state->aad_length > 0) EVP_CipherUpdate(cipher, NULL, &written, state->aad, state->aad_length);
  if (length > 0) EVP_CipherUpdate(cipher, output, &written, input, length);
  if (!encrypts) EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, TAG_BYTES, tag);
  bool is_valid = EVP_CipherFinal(cipher, output + length, &written) == 1;
  if (encrypts) EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, TAG_BYTES, tag);
  EVP_CIPHER_CTX_free(cipher);
  state->operation = NONE;
  return is_valid;
}

static CK_RV encrypt_init(CK_SESSION_HANDLE session, CK_MECHANISM *how, CK_OBJECT_HANDLE key) {
  return gcm_init(ENCRYPT, session, how, key);
}

static CK_RV decrypt_init(CK_SESSION_HANDLE session, CK_MECHANISM *how, CK_OBJECT_HANDLE key) {
  return gcm_init(DECRYPT, session, how, key);
}

static CK_RV gcm_encrypt(CK_SESSION_HANDLE session, CK_BYTE *input, CK_ULONG input_length, CK_BYTE *output, CK_ULONG *length) {
  TRY(enter_operation(session, ENCRYPT));
  TRY(announce(output, length, input_length + TAG_BYTES));
  if (output == NULL) return CKR_OK;
  return run_gcm(&sessions[session], input, input_length, output, output + input_length) ? CKR_OK : CKR_FUNCTION_FAILED;
}

static CK_RV gcm_decrypt(CK_SESSION_HANDLE session, CK_BYTE *input, CK_ULONG input_length, CK_BYTE *output, CK_ULONG *length) {
  TRY(enter_operation(session, DECRYPT));
  if (input_length < TAG_BYTES) {
    sessions[session].operation = NONE;
    return CKR_ENCRYPTED_DATA_LEN_RANGE;
  }
  TRY(announce(output, length, input_length - TAG_BYTES));
  if (output == NULL) return CKR_OK;
  return run_gcm(&sessions[session], input, *length, output, input + *length) ? CKR_OK : CKR_ENCRYPTED_DATA_INVALID;
}

static CK_RV generate_random(CK_SESSION_HANDLE session, CK_BYTE *output, CK_ULONG length) {
  TRY(enter(session));
  return RAND_bytes(output, length) == 1 ? CKR_OK : CKR_FUNCTION_FAILED;
}

static CK_RV unsupported(void) { return CKR_FUNCTION_NOT_SUPPORTED; }

static CK_FUNCTION_LIST functions = {
    .version = {2, 40},
    .C_Initialize = initialize,
    .C_Finalize = finalize,
    .C_GetInfo = get_info,
    .C_GetSlotList = get_slot_list,
    .C_GetSlotInfo = get_slot_info,
    .C_GetTokenInfo = get_token_info,
    .C_GetMechanismList = get_mechanism_list,
    .C_GetMechanismInfo = get_mechanism_info,
    .C_OpenSession = open_session,
    .C_CloseSession = close_session,
    .C_CloseAllSessions = close_all_sessions,
    .C_GetSessionInfo = get_session_info,
    .C_Login = login,
    .C_Logout = logout,
    .C_SetPIN = set_pin,
    .C_FindObjectsInit = find_init,
    .C_FindObjects = find,
    .C_FindObjectsFinal = find_final,
    .C_GetAttributeValue = get_attributes,
    .C_CreateObject = create_object,
    .C_DestroyObject = destroy_object,
    .C_GenerateKey = generate_key,
    .C_GenerateKeyPair = generate_key_pair,
    .C_WrapKey = wrap_key,
    .C_UnwrapKey = unwrap_key,
    .C_SignInit = sign_init,
    .C_Sign = sign,
    .C_EncryptInit = encrypt_init,
    .C_Encrypt = gcm_encrypt,
    .C_DecryptInit = decrypt_init,
    .C_Decrypt = gcm_decrypt,
    .C_GenerateRandom = generate_random,
};

CK_RV C_GetFunctionList(CK_FUNCTION_LIST **list) {
#define CK_PKCS11_FUNCTION_INFO(name) if (functions.name == NULL) functions.name = (CK_##name)unsupported;
#include "pkcs11/pkcs11f.h"
  *list = &functions;
  return CKR_OK;
}
