/*
 * SoftHSM2 with behaviours that files in the working directory switch on. It appends each call's name to `calls`.
 *   reconnected  Earlier sessions are invalid, and the first two objects that were found swap their handles.
 *   hold         C_GenerateKey waits until the file is removed.
 *   single       C_GetAttributeValue fails for more than one attribute.
 *   gives-up     C_GetAttributeValue calls every attribute after the first unavailable.
 *   other-make   The token does not call itself SoftHSM.
 *   doctor-only  The token is absent for a token worker, which alone sets MALLOC_ARENA_MAX.
 *   wolf         The serial starts with NULs, and C_GetSessionInfo reports no valid slot, as in wolfPKCS11.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "pkcs11/pkcs11.h"

static CK_FUNCTION_LIST own, *real;
static CK_ULONG last_old_session, first, second;
static int calls;

static int is_on(const char *name) { return access(name, F_OK) == 0; }

static CK_ULONG renumbered(CK_ULONG object) {
  if (!is_on("reconnected")) return object;
  if (object == first) return second;
  return object == second ? first : object;
}

#define NOTE() dprintf(calls, "%s\n", __func__)
#define ENTER() NOTE(); if (is_on("reconnected") && session <= last_old_session) return CKR_SESSION_HANDLE_INVALID

static CK_RV GetTokenInfo(CK_ULONG slot, CK_TOKEN_INFO *info) {
  NOTE();
  if (is_on("doctor-only") && getenv("MALLOC_ARENA_MAX") != NULL) return CKR_TOKEN_NOT_PRESENT;
  CK_RV result = real->C_GetTokenInfo(slot, info);
  if (is_on("other-make")) info->manufacturerID[0] = 'L';
  if (is_on("wolf")) memcpy(info->serialNumber, (char[16]){[14] = '0', '1'}, 16);
  return result;
}

static CK_RV OpenSession(CK_ULONG slot, CK_ULONG flags, void *data, CK_NOTIFY notify, CK_ULONG *session) {
  NOTE();
  CK_RV result = real->C_OpenSession(slot, flags, data, notify, session);
  if (!is_on("reconnected") && *session > last_old_session) last_old_session = *session;
  return result;
}

static CK_RV CloseSession(CK_ULONG session) {
  ENTER();
  return real->C_CloseSession(session);
}

static CK_RV GetSessionInfo(CK_ULONG session, CK_SESSION_INFO *info) {
  ENTER();
  CK_RV result = real->C_GetSessionInfo(session, info);
  if (is_on("wolf")) info->slotID = -1;
  return result;
}

static CK_RV FindObjectsInit(CK_ULONG session, CK_ATTRIBUTE *template, CK_ULONG count) {
  ENTER();
  return real->C_FindObjectsInit(session, template, count);
}

static CK_RV FindObjects(CK_ULONG session, CK_ULONG *objects, CK_ULONG max, CK_ULONG *count) {
  ENTER();
  CK_RV result = real->C_FindObjects(session, objects, max, count);
  for (CK_ULONG at = 0; result == CKR_OK && at < *count; at++) {
    if (first == 0) first = objects[at];
    else if (second == 0) second = objects[at];
    objects[at] = renumbered(objects[at]);
  }
  return result;
}

static CK_RV FindObjectsFinal(CK_ULONG session) {
  ENTER();
  return real->C_FindObjectsFinal(session);
}

static CK_RV GetAttributeValue(CK_ULONG session, CK_ULONG object, CK_ATTRIBUTE *template, CK_ULONG count) {
  ENTER();
  if (count > 1 && is_on("single")) return CKR_FUNCTION_FAILED;
  CK_RV result = real->C_GetAttributeValue(session, renumbered(object), template, count);
  if (count == 1 || !is_on("gives-up")) return result;
  while (--count > 0) template[count].ulValueLen = -1;
  return CKR_ATTRIBUTE_TYPE_INVALID;
}

static CK_RV SignInit(CK_ULONG session, CK_MECHANISM *how, CK_ULONG key) {
  ENTER();
  return real->C_SignInit(session, how, renumbered(key));
}

static CK_RV Sign(CK_ULONG session, CK_BYTE *data, CK_ULONG length, CK_BYTE *output, CK_ULONG *written) {
  ENTER();
  return real->C_Sign(session, data, length, output, written);
}

static CK_RV DestroyObject(CK_ULONG session, CK_ULONG object) {
  ENTER();
  return real->C_DestroyObject(session, renumbered(object));
}

static CK_RV GenerateKey(CK_ULONG session, CK_MECHANISM *how, CK_ATTRIBUTE *template, CK_ULONG count, CK_ULONG *key) {
  ENTER();
  while (is_on("hold")) usleep(2000);
  return real->C_GenerateKey(session, how, template, count, key);
}

CK_RV C_GetFunctionList(CK_FUNCTION_LIST_PTR_PTR list) {
  CK_C_GetFunctionList get = dlsym(dlopen(TARGET, RTLD_NOW), "C_GetFunctionList");
  get(&real);
  own = *real;
  calls = open("calls", O_WRONLY | O_APPEND);
#define WRAP(name) own.C_##name = name
  WRAP(GetTokenInfo), WRAP(OpenSession), WRAP(CloseSession), WRAP(GetSessionInfo), WRAP(FindObjectsInit);
  WRAP(FindObjects), WRAP(FindObjectsFinal), WRAP(GetAttributeValue), WRAP(SignInit), WRAP(Sign);
  WRAP(DestroyObject), WRAP(GenerateKey);
  *list = &own;
  return CKR_OK;
}
