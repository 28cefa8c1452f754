/*
 * SoftHSM2, without the objects whose label contains a line of the file that HIDDEN_LABELS names. A search does
 * not find them, and their handles are invalid. Compiled by hiding-cryptoki.ts, which defines TARGET.
 */
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "pkcs11/pkcs11.h"

static CK_FUNCTION_LIST own, *real;

static int is_hidden(CK_ULONG session, CK_ULONG object) {
  char label[256] = "", line[256];
  CK_ATTRIBUTE attribute = {CKA_LABEL, label, sizeof label - 1};
  if (real->C_GetAttributeValue(session, object, &attribute, 1) != CKR_OK) return 0;
  FILE *list = fopen(getenv("HIDDEN_LABELS"), "r");
  if (list == NULL) return 0;
  int found = 0;
  while (!found && fscanf(list, "%255s", line) == 1) found = strstr(label, line) != NULL;
  fclose(list);
  return found;
}

static CK_RV FindObjects(CK_ULONG session, CK_ULONG *objects, CK_ULONG max, CK_ULONG *count) {
  for (*count = 0; *count < max;) {
    CK_ULONG found;
    CK_RV result = real->C_FindObjects(session, &objects[*count], 1, &found);
    if (result != CKR_OK || found == 0) return result;
    if (!is_hidden(session, objects[*count])) ++*count;
  }
  return CKR_OK;
}

static CK_RV GetAttributeValue(CK_ULONG session, CK_ULONG object, CK_ATTRIBUTE *template, CK_ULONG count) {
  if (is_hidden(session, object)) return CKR_OBJECT_HANDLE_INVALID;
  return real->C_GetAttributeValue(session, object, template, count);
}

#define INIT(name) \
  static CK_RV name(CK_ULONG session, CK_MECHANISM *mechanism, CK_ULONG key) { \
    return is_hidden(session, key) ? CKR_KEY_HANDLE_INVALID : real->C_##name(session, mechanism, key); \
  }
INIT(SignInit)
INIT(EncryptInit)
INIT(DecryptInit)

CK_RV C_GetFunctionList(CK_FUNCTION_LIST **list) {
  void *library = dlopen(TARGET, RTLD_NOW);
  CK_C_GetFunctionList get = library == NULL ? NULL : (CK_C_GetFunctionList)dlsym(library, "C_GetFunctionList");
  if (get == NULL || get(&real) != CKR_OK) return CKR_GENERAL_ERROR;
  own = *real;
  own.C_FindObjects = FindObjects;
  own.C_GetAttributeValue = GetAttributeValue;
  own.C_SignInit = SignInit;
  own.C_EncryptInit = EncryptInit;
  own.C_DecryptInit = DecryptInit;
  *list = &own;
  return CKR_OK;
}
