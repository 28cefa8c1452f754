/*
 * A PKCS#11 wrapper that counts key uses across all processes, as an HSM does. Each successful signature, encryption and
 * decryption appends `TIME SERIAL CKA_ID FUNCTION` to a log, and keys have the attribute CKA_USAGE_COUNT.
 *
 * counting-cryptoki.ts compiles it with three paths: TARGET (the real library), LOG and UNASKED. If the file UNASKED exists,
 * the next process that signs with ECDSA removes it and signs a second time, simulating a compromised worker.
 *
 * With a fourth path, LIMITS, it counts as a Luna does: only a key that was generated with CKA_USAGE_LIMIT has a counter,
 * and it fails with CKR_KEY_NOT_ACTIVE at that limit. The file has a `SERIAL CKA_ID LIMIT` line for each such key.
 *
 * Functions are identified by their index in CK_FUNCTION_LIST of PKCS#11 2.40. Every argument fits a CK_ULONG.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

typedef unsigned long word;
typedef word (*function)(word, word, word, word, word);
struct attribute { word type; void *value; word length; };

enum { GET_TOKEN_INFO = 6, GET_ATTRIBUTE = 24, ENCRYPT_INIT = 29, DECRYPT_INIT = 33, SIGN_INIT = 42 };
enum { WHOLE = 1, FINAL = 3 }; /* offsets of the single-part and final calls from their Init */
enum { CKA_ID = 0x102, CKM_ECDSA = 0x1041, CKR_GENERAL_ERROR = 5, SERIAL_AT = 80, SESSIONS = 65536, NAME_BYTES = 160 };
#define CKA_USAGE_COUNT 0x80000101UL
#define CKR_ATTRIBUTE_TYPE_INVALID 0x12

static struct list { unsigned char version[2]; function functions[68]; } *target, own;
/* Indexed by session handle, which SoftHSM assigns sequentially. */
static struct { word key, mechanism; } begun[SESSIONS];

/* The serial of this process's only token. Cached at lookup, because SoftHSM may fail to report it during another login. */
static char serial[16];

static word get_token_info(word slot, word info, word c, word d, word e) {
  word result = target->functions[GET_TOKEN_INFO](slot, info, c, d, e);
  if (result == 0 && ((char *)info)[SERIAL_AT] != ' ') memcpy(serial, (char *)info + SERIAL_AT, sizeof serial);
  return result;
}

/* Formats `SERIAL CKA_ID`, with a dash for an object without an ID. */
static void name(word session, word key, char out[NAME_BYTES]) {
  unsigned char id[64];
  struct attribute wanted = {CKA_ID, id, sizeof id};
  if (target->functions[GET_ATTRIBUTE](session, key, (word)&wanted, 1, 0) != 0) wanted.length = 0;
  out += sprintf(out, "%.16s %s", serial, wanted.length == 0 ? "-" : "");
  for (word i = 0; i < wanted.length; i++) out += sprintf(out, "%02x", id[i]);
}

static word uses_of(const char *key) {
  char line[256];
  word uses = 0;
  FILE *log = fopen(LOG, "r");
  if (log == NULL) abort();
  while (fgets(line, sizeof line, log) != NULL) uses += strstr(line, key) != NULL;
  fclose(log);
  return uses;
}

#ifdef LIMITS
enum { GENERATE_KEY = 58, GENERATE_KEY_PAIR = 59, UNWRAP_KEY = 61 };
#define CKA_USAGE_LIMIT 0x80000200UL
#define CKR_KEY_NOT_ACTIVE 0x80000136UL
typedef word (*long_function)(word, word, word, word, word, word, word, word);

/* Returns 0 for a key without a limit. */
static word limit_of(const char *key) {
  char line[256];
  word limit = 0;
  FILE *file = fopen(LIMITS, "r");
  if (file == NULL) abort();
  while (fgets(line, sizeof line, file) != NULL)
    if (strstr(line, key) != NULL) limit = strtoul(strrchr(line, ' '), NULL, 10);
  fclose(file);
  return limit;
}

static word refusal(word session, word object) {
  char key[NAME_BYTES];
  name(session, object, key);
  word limit = limit_of(key);
  return limit != 0 && uses_of(key) >= limit ? CKR_KEY_NOT_ACTIVE : 0;
}

/* Creates a key without the limit, which SoftHSM would refuse. `a[at]` is its template, and `a[out]` gets its handle. */
static word create(int index, word a[8], int at, int out) {
  struct attribute *given = (struct attribute *)a[at], kept[64];
  word limit = 0, count = 0;
  char key[NAME_BYTES];
  for (word i = 0; i < a[at + 1]; i++) {
    if (given[i].type == CKA_USAGE_LIMIT) limit = *(word *)given[i].value;
    else kept[count++] = given[i];
  }
  a[at] = (word)kept;
  a[at + 1] = count;
  word result = ((long_function)target->functions[index])(a[0], a[1], a[2], a[3], a[4], a[5], a[6], a[7]);
  if (result != 0 || limit == 0) return result;
  name(a[0], *(word *)a[out], key);
  FILE *file = fopen(LIMITS, "a");
  if (file == NULL) abort();
  fprintf(file, "%s %lu\n", key, limit);
  return fclose(file);
}

#define LIMITED(verb, INDEX, at, out) \
  static word verb(word a, word b, word c, word d, word e, word f, word g, word h) { \
    return create(INDEX, (word[]){a, b, c, d, e, f, g, h}, at, out); \
  }
LIMITED(generate_key, GENERATE_KEY, 2, 4)
LIMITED(generate_key_pair, GENERATE_KEY_PAIR, 4, 7)
LIMITED(unwrap_key, UNWRAP_KEY, 5, 7)
#else
#define limit_of(key) 1
#define refusal(session, object) 0
#endif

/* A call without an output buffer only queries the length. */
static word logged(word result, word session, word output, const char *what) {
  char key[NAME_BYTES], when[32], line[256];
  time_t now = time(NULL);
  struct tm parts;
  if (result != 0 || output == 0) return result;
  name(session, begun[session % SESSIONS].key, key);
  strftime(when, sizeof when, "%FT%TZ", gmtime_r(&now, &parts));
  int length = sprintf(line, "%s %s %s\n", when, key, what), file = open(LOG, O_WRONLY | O_APPEND);
  if (write(file, line, length) != length) result = CKR_GENERAL_ERROR;
  close(file);
  return result;
}

#define COUNTED(verb, INIT) \
  static word verb##_init(word session, word mechanism, word key, word d, word e) { \
    begun[session % SESSIONS].key = key; \
    begun[session % SESSIONS].mechanism = *(word *)mechanism; \
    word refused = refusal(session, key); \
    return refused != 0 ? refused : target->functions[INIT](session, mechanism, key, d, e); \
  } \
  static word verb##_whole(word session, word b, word c, word output, word e) { \
    return logged(target->functions[INIT + WHOLE](session, b, c, output, e), session, output, #verb); \
  } \
  static word verb##_final(word session, word output, word c, word d, word e) { \
    return logged(target->functions[INIT + FINAL](session, output, c, d, e), session, output, #verb); \
  }
COUNTED(encrypt, ENCRYPT_INIT)
COUNTED(decrypt, DECRYPT_INIT)
COUNTED(sign, SIGN_INIT)

static word sign_perhaps_twice(word session, word data, word length, word output, word output_length) {
  word result = sign_whole(session, data, length, output, output_length);
  if (result == 0 && output != 0 && begun[session % SESSIONS].mechanism == CKM_ECDSA && unlink(UNASKED) == 0) {
    unsigned char digest[32] = {1}, signature[132];
    word mechanism[3] = {CKM_ECDSA}, room = sizeof signature;
    sign_init(session, (word)mechanism, begun[session % SESSIONS].key, 0, 0);
    sign_whole(session, (word)digest, sizeof digest, (word)signature, (word)&room);
  }
  return result;
}

static word get_attribute(word session, word object, word template, word count, word e) {
  struct attribute *wanted = (struct attribute *)template;
  char key[NAME_BYTES];
  if (count != 1 || wanted->type != CKA_USAGE_COUNT) return target->functions[GET_ATTRIBUTE](session, object, template, count, e);
  name(session, object, key);
  if (limit_of(key) == 0) return CKR_ATTRIBUTE_TYPE_INVALID;
  wanted->length = sizeof(word);
  if (wanted->value == NULL) return 0;
  if (access(LOG, R_OK) != 0) return CKR_GENERAL_ERROR;
  word uses = uses_of(key);
  memcpy(wanted->value, &uses, sizeof uses);
  return 0;
}

static void replace(int init, function begin, function whole, function final) {
  own.functions[init] = begin;
  own.functions[init + WHOLE] = whole;
  own.functions[init + FINAL] = final;
}

word C_GetFunctionList(struct list **out) {
  void *library = dlopen(TARGET, RTLD_NOW | RTLD_LOCAL);
  if (library == NULL || ((word(*)(struct list **))dlsym(library, "C_GetFunctionList"))(&target) != 0) return CKR_GENERAL_ERROR;
  own = *target;
  replace(ENCRYPT_INIT, encrypt_init, encrypt_whole, encrypt_final);
  replace(DECRYPT_INIT, decrypt_init, decrypt_whole, decrypt_final);
  replace(SIGN_INIT, sign_init, sign_perhaps_twice, sign_final);
  own.functions[GET_TOKEN_INFO] = get_token_info;
  own.functions[GET_ATTRIBUTE] = get_attribute;
#ifdef LIMITS
  own.functions[GENERATE_KEY] = (function)generate_key;
  own.functions[GENERATE_KEY_PAIR] = (function)generate_key_pair;
  own.functions[UNWRAP_KEY] = (function)unwrap_key;
#endif
  *out = &own;
  return 0;
}
