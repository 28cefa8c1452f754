/*
 * The baseline of network-hsm.ts: drives a PKCS#11 module with one thread per session, so that no session is ever idle.
 * It uses no product code. It prints the number of operations that finished in time, and exits with 1 on any failure.
 *
 *   direct-client MODULE PIN ES256|A256GCM|A256GCM-unchecked SESSIONS SECONDS PLAINTEXT_BYTES [LABEL]
 *
 * With LABEL it uses that key pair instead of generating one, as agent.ts needs.
 */
#include <dlfcn.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "pkcs11/pkcs11.h"

#define REQUIRE(condition) ((condition) ? (void)0 : (fprintf(stderr, "failed: %s\n", #condition), _Exit(1)))
#define CALL(name, ...) REQUIRE(module->name(__VA_ARGS__) == CKR_OK)

static CK_FUNCTION_LIST_PTR module;
static CK_SLOT_ID slot;
static CK_OBJECT_HANDLE key, public_key;
static CK_ULONG plaintext_bytes;
static double seconds;
static int signs, checks;
static pthread_barrier_t ready;
static atomic_long operations;

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

/*
 * With `checks`, makes the same calls as the broker: it draws 64 IVs at a time, encrypts, and decrypts as a check.
 * Otherwise it makes only the two calls that encrypt, with a counter as the IV.
 */
static void encrypt(CK_SESSION_HANDLE session) {
  static atomic_long counter;
  static _Thread_local CK_BYTE block[64][16];
  static _Thread_local unsigned used;
  CK_BYTE *iv = block[used++ % 64], aad[16] = {0}, plaintext[plaintext_bytes], sealed[plaintext_bytes + 16], opened[sizeof sealed];
  CK_ULONG sealed_bytes = sizeof sealed, opened_bytes = sizeof opened;
  CK_GCM_PARAMS parameter = {iv, 12, 96, aad, sizeof aad, 128};
  CK_MECHANISM gcm = {CKM_AES_GCM, &parameter, sizeof parameter};
  memset(plaintext, 'p', sizeof plaintext);
  if (!checks) memcpy(iv, &(long){++counter}, sizeof(long));
  else if (iv == block[0]) CALL(C_GenerateRandom, session, (CK_BYTE_PTR)block, sizeof block);
  CALL(C_EncryptInit, session, &gcm, key);
  CALL(C_Encrypt, session, plaintext, sizeof plaintext, sealed, &sealed_bytes);
  if (!checks) return;
  CALL(C_DecryptInit, session, &gcm, key);
  CALL(C_Decrypt, session, sealed, sealed_bytes, opened, &opened_bytes);
  REQUIRE(opened_bytes == sizeof plaintext && memcmp(opened, plaintext, sizeof plaintext) == 0);
}

static void *keep_busy(void *unused) {
  CK_SESSION_HANDLE session;
  CK_MECHANISM ecdsa = {CKM_ECDSA};
  CK_BYTE digest[32] = {1}, signature[64];
  CK_ULONG signature_bytes = sizeof signature;
  CALL(C_OpenSession, slot, CKF_SERIAL_SESSION, NULL, NULL, &session);
  pthread_barrier_wait(&ready);
  for (double end = now() + seconds;; operations++) {
    if (signs) {
      CALL(C_SignInit, session, &ecdsa, key);
      CALL(C_Sign, session, digest, sizeof digest, signature, &signature_bytes);
    } else encrypt(session);
    if (now() > end) break;
  }
  if (signs) {
    CALL(C_VerifyInit, session, &ecdsa, public_key);
    CALL(C_Verify, session, digest, sizeof digest, signature, signature_bytes);
  }
  return NULL;
}

static void generate_session_key(CK_SESSION_HANDLE session) {
  CK_BYTE p256[] = {6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7}, yes = CK_TRUE;
  CK_ULONG aes_bytes = 32;
  CK_ATTRIBUTE public[] = {{CKA_EC_PARAMS, p256, sizeof p256}, {CKA_VERIFY, &yes, 1}}, private = {CKA_SIGN, &yes, 1};
  CK_ATTRIBUTE secret[] = {{CKA_VALUE_LEN, &aes_bytes, sizeof aes_bytes}, {CKA_ENCRYPT, &yes, 1}, {CKA_DECRYPT, &yes, 1}};
  CK_MECHANISM mechanism = {signs ? CKM_EC_KEY_PAIR_GEN : CKM_AES_KEY_GEN};
  if (signs) CALL(C_GenerateKeyPair, session, &mechanism, public, 2, &private, 1, &public_key, &key);
  else CALL(C_GenerateKey, session, &mechanism, secret, 3, &key);
}

static CK_OBJECT_HANDLE find(CK_SESSION_HANDLE session, CK_OBJECT_CLASS class, char *label) {
  CK_ATTRIBUTE template[] = {{CKA_CLASS, &class, sizeof class}, {CKA_LABEL, label, strlen(label)}};
  CK_OBJECT_HANDLE object;
  CK_ULONG found;
  CALL(C_FindObjectsInit, session, template, 2);
  CALL(C_FindObjects, session, &object, 1, &found);
  CALL(C_FindObjectsFinal, session);
  REQUIRE(found == 1);
  return object;
}

int main(int count, char **arguments) {
  REQUIRE(count == 7 || count == 8);
  int sessions = atoi(arguments[4]);
  signs = strcmp(arguments[3], "ES256") == 0;
  checks = strcmp(arguments[3], "A256GCM") == 0;
  seconds = atof(arguments[5]);
  plaintext_bytes = atol(arguments[6]);
  void *library = dlopen(arguments[1], RTLD_NOW);
  REQUIRE(library != NULL && ((CK_C_GetFunctionList)dlsym(library, "C_GetFunctionList"))(&module) == CKR_OK);
  CALL(C_Initialize, &(CK_C_INITIALIZE_ARGS){.flags = CKF_OS_LOCKING_OK});
  /* SoftHSM2 lists the initialised token first, and then a blank one. */
  CK_SLOT_ID slots[2];
  CALL(C_GetSlotList, CK_TRUE, slots, &(CK_ULONG){2});
  slot = slots[0];
  CK_SESSION_HANDLE session;
  CALL(C_OpenSession, slot, CKF_SERIAL_SESSION, NULL, NULL, &session);
  CALL(C_Login, session, CKU_USER, (CK_UTF8CHAR_PTR)arguments[2], strlen(arguments[2]));
  if (count == 8) {
    key = find(session, CKO_PRIVATE_KEY, arguments[7]);
    public_key = find(session, CKO_PUBLIC_KEY, arguments[7]);
  } else generate_session_key(session);
  pthread_t threads[sessions];
  pthread_barrier_init(&ready, NULL, sessions);
  for (int at = 0; at < sessions; at++) REQUIRE(pthread_create(&threads[at], NULL, keep_busy, NULL) == 0);
  for (int at = 0; at < sessions; at++) pthread_join(threads[at], NULL);
  CALL(C_Finalize, NULL);
  printf("%ld\n", operations);
}
