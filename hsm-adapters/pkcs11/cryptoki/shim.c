/*
 * A Node-API add-on for the things that pkcs11js cannot do: load a module with RTLD_DEEPBIND, make any call on a pool
 * thread, and lock the module's session table.
 * hsm-adapters/pkcs11/cryptoki/shim.ts describes its interface and is its only caller.
 */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <node_api.h>
#include <pthread.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "pkcs11/pkcs11.h"

/* addon.cjs searches the binary for this text, and rebuilds a binary that is out of date. */
[[gnu::used]] static const char build_id[] = BUILD_ID;

#ifdef __GLIBC__
#include <link.h>

#ifdef __aarch64__
#define COPY_RELOCATION R_AARCH64_COPY
#else
#define COPY_RELOCATION R_X86_64_COPY
#endif

/*
 * Node's executable holds its own copies of `environ`, `std::cerr` and some C++ locale ids (copy relocations), and only
 * those are initialised. A deep-bound module gets the originals in libc and libstdc++, and would crash on them.
 */
static void initialise_originals() {
  void *runtime = dlopen("libstdc++.so.6", RTLD_LAZY | RTLD_NOLOAD);
  if (runtime == nullptr) runtime = dlopen("libc.so.6", RTLD_LAZY | RTLD_NOLOAD);
  struct link_map *node;
  if (runtime == nullptr || dlinfo(dlopen(nullptr, RTLD_LAZY), RTLD_DI_LINKMAP, &node) != 0) return;
  ElfW(Addr) tags[DT_NUM] = {};
  for (const ElfW(Dyn) *entry = node->l_ld; entry->d_tag != DT_NULL; entry++)
    if (entry->d_tag < DT_NUM) tags[entry->d_tag] = entry->d_un.d_ptr;
  const ElfW(Rela) *relocations = (const ElfW(Rela) *)tags[DT_RELA];
  for (size_t at = 0; at < tags[DT_RELASZ] / sizeof *relocations; at++) {
    if (ELF64_R_TYPE(relocations[at].r_info) != COPY_RELOCATION) continue;
    const ElfW(Sym) *symbol = (const ElfW(Sym) *)tags[DT_SYMTAB] + ELF64_R_SYM(relocations[at].r_info);
    const char *name = (const char *)tags[DT_STRTAB] + symbol->st_name;
    if (strstr(name, "environ") == nullptr && strncmp(name, "_ZSt", 4) != 0 && strncmp(name, "_ZNSt", 5) != 0) continue;
    void *original = dlsym(runtime, name);
    const void *copy = (const void *)(node->l_addr + relocations[at].r_offset);
    /* A constant is in read-only memory, and never differs. */
    if (original != nullptr && memcmp(original, copy, symbol->st_size) != 0) memcpy(original, copy, symbol->st_size);
  }
}

static int deep_bind_flag() {
  /*
   * A deep-bound module calls libc's `free`, also on memory that libc got from a replacement allocator. `malloc` is
   * unsuitable for detecting one, because its address can be a stub in the executable.
   */
  if (dlsym(RTLD_DEFAULT, "memalign") != dlsym(dlopen("libc.so.6", RTLD_LAZY | RTLD_NOLOAD), "memalign")) {
    fputs("malloc is replaced in this process, so the PKCS#11 module runs on Node's OpenSSL instead of its own\n", stderr);
    return 0;
  }
  initialise_originals();
  return RTLD_DEEPBIND;
}
#else
/* macOS binds each symbol to the library that it was linked with. musl has no such flag. */
static int deep_bind_flag() { return 0; }
#endif

/* Keep both in step with shim.ts. */
enum operation : uint32_t { SIGN, ENCRYPT, DECRYPT, RANDOM, OPEN_SESSION, CLOSE_SESSION, TOKEN_INFO, FUNCTION };
static constexpr uint32_t MECHANISM_WORDS = 7;

struct bytes {
  CK_BYTE_PTR data;
  CK_ULONG length;
};

/* Owns the mechanism and its parameter until the last call returns, because a module may keep pointers to both. */
struct job {
  CK_FUNCTION_LIST_PTR module;
  enum operation operation;
  CK_ULONG target, argument;
  CK_MECHANISM mechanism;
  union {
    CK_GCM_PARAMS gcm;
    CK_ULONG words[MECHANISM_WORDS - 1];
  } parameter;
  struct bytes input, output;
  CK_RV result;
  bool init_failed;
  napi_ref done;
  napi_async_work work;
};

/*
 * Calls the function at index `target` of CK_FUNCTION_LIST with the eight words in `input`. Every argument is a
 * CK_ULONG or a pointer, and on x86-64 and AArch64 a function ignores the arguments that it does not declare.
 */
static CK_RV call_function(const struct job *job) {
  CK_RV (*function)(CK_ULONG, CK_ULONG, CK_ULONG, CK_ULONG, CK_ULONG, CK_ULONG, CK_ULONG, CK_ULONG);
  CK_ULONG words[8];
  static_assert(sizeof(CK_ULONG) == 8 && sizeof(void *) == 8, "shim.ts lays out structures in 64-bit words");
  size_t offset = offsetof(CK_FUNCTION_LIST, C_Initialize) + job->target * sizeof function;
  if (offset >= sizeof(CK_FUNCTION_LIST)) return CKR_ARGUMENTS_BAD;
  if (job->input.length != sizeof words) return CKR_ARGUMENTS_BAD;
  memcpy(&function, (const char *)job->module + offset, sizeof function);
  if (function == nullptr) return CKR_FUNCTION_NOT_SUPPORTED;
  memcpy(words, job->input.data, sizeof words);
  return function(words[0], words[1], words[2], words[3], words[4], words[5], words[6], words[7]);
}

static void execute(napi_env, void *data) {
  struct job *job = data;
  CK_FUNCTION_LIST_PTR module = job->module;
  CK_C_SignInit init = module->C_SignInit;
  CK_C_Sign run = module->C_Sign;
  CK_TOKEN_INFO info;
  switch (job->operation) {
    case FUNCTION:
      job->result = call_function(job);
      return;
    case RANDOM:
      job->result = module->C_GenerateRandom(job->target, job->output.data, job->output.length);
      return;
    case OPEN_SESSION:
      job->result = module->C_OpenSession(job->target, job->argument, nullptr, nullptr, (CK_ULONG *)job->output.data);
      return;
    case CLOSE_SESSION:
      job->result = module->C_CloseSession(job->target);
      return;
    case TOKEN_INFO:
      job->result = module->C_GetTokenInfo(job->target, &info);
      return;
    case SIGN:
      break;
    case ENCRYPT:
      init = module->C_EncryptInit;
      run = module->C_Encrypt;
      break;
    case DECRYPT:
      init = module->C_DecryptInit;
      run = module->C_Decrypt;
      break;
  }
  job->result = init(job->target, &job->mechanism, job->argument);
  job->init_failed = job->result != CKR_OK;
  if (!job->init_failed)
    job->result = run(job->target, job->input.data, job->input.length, job->output.data, &job->output.length);
}

static void complete(napi_env env, napi_status status, void *data) {
  struct job *job = data;
  napi_value done, global, results[3];
  napi_get_reference_value(env, job->done, &done);
  napi_get_global(env, &global);
  napi_create_double(env, status == napi_ok ? job->result : CKR_FUNCTION_CANCELED, &results[0]);
  napi_create_double(env, job->output.length, &results[1]);
  napi_get_boolean(env, job->init_failed, &results[2]);
  napi_delete_reference(env, job->done);
  napi_delete_async_work(env, job->work);
  free(job);
  napi_call_function(env, global, done, 3, results, nullptr);
}

/* Reads a typed array. Anything else gives a null pointer and 0. */
static struct bytes bytes_of(napi_env env, napi_value value) {
  void *data = nullptr;
  size_t length = 0;
  napi_get_typedarray_info(env, value, nullptr, &length, &data, nullptr, nullptr);
  return (struct bytes){data, length};
}

/* Reads a number, or a handle in the form that pkcs11js uses. */
static CK_ULONG word_of(napi_env env, napi_value value) {
  uint32_t number;
  if (napi_get_value_uint32(env, value, &number) == napi_ok) return number;
  CK_ULONG word = CK_INVALID_HANDLE;
  struct bytes handle = bytes_of(env, value);
  if (handle.length == sizeof word) memcpy(&word, handle.data, sizeof word);
  return word;
}

static void read_mechanism(napi_env env, struct job *job, napi_value words, napi_value iv, napi_value aad) {
  uint32_t count = 0;
  if (napi_get_array_length(env, words, &count) != napi_ok || count > MECHANISM_WORDS) return;
  for (uint32_t at = 0; at < count; at++) {
    napi_value word;
    napi_get_element(env, words, at, &word);
    *(at == 0 ? &job->mechanism.mechanism : &job->parameter.words[at - 1]) = word_of(env, word);
  }
  if (count <= 1) return;
  job->mechanism.pParameter = &job->parameter;
  job->mechanism.ulParameterLen = (count - 1) * sizeof(CK_ULONG);
  if (job->mechanism.ulParameterLen != sizeof(CK_GCM_PARAMS)) return;
  if (job->parameter.gcm.ulIvLen > 0) job->parameter.gcm.pIv = bytes_of(env, iv).data;
  if (job->parameter.gcm.ulAADLen > 0) job->parameter.gcm.pAAD = bytes_of(env, aad).data;
}

static napi_value start(napi_env env, napi_callback_info info) {
  napi_value args[9], name;
  size_t count = 9;
  void *module;
  napi_get_cb_info(env, info, &count, args, nullptr, &module);
  struct job *job = calloc(1, sizeof *job);
  if (job == nullptr) napi_fatal_error("start", NAPI_AUTO_LENGTH, "out of memory", NAPI_AUTO_LENGTH);
  job->module = module;
  job->operation = word_of(env, args[1]);
  job->target = word_of(env, args[2]);
  job->argument = word_of(env, args[3]);
  job->output = bytes_of(env, args[4]);
  job->input = bytes_of(env, args[5]);
  read_mechanism(env, job, args[6], args[7], args[8]);
  if (napi_create_reference(env, args[0], 1, &job->done) != napi_ok ||
      napi_create_string_latin1(env, "PKCS11", NAPI_AUTO_LENGTH, &name) != napi_ok ||
      napi_create_async_work(env, nullptr, name, execute, complete, job, &job->work) != napi_ok ||
      napi_queue_async_work(env, job->work) != napi_ok)
    napi_fatal_error("start", NAPI_AUTO_LENGTH, "cannot queue a PKCS#11 call", NAPI_AUTO_LENGTH);
  return nullptr;
}

/* Asking for a typed array's data moves it out of V8's heap, so the address is stable while the array lives. */
static napi_value address_of(napi_env env, napi_callback_info info) {
  napi_value array, address;
  size_t count = 1;
  napi_get_cb_info(env, info, &count, &array, nullptr, nullptr);
  napi_create_bigint_uint64(env, (uintptr_t)bytes_of(env, array).data, &address);
  return address;
}

static pthread_mutex_t session_table = PTHREAD_MUTEX_INITIALIZER;
static CK_FUNCTION_LIST_PTR unlocked;

static CK_RV open_locked(CK_SLOT_ID slot, CK_FLAGS flags, CK_VOID_PTR application, CK_NOTIFY notify,
                         CK_SESSION_HANDLE_PTR session) {
  pthread_mutex_lock(&session_table);
  CK_RV result = unlocked->C_OpenSession(slot, flags, application, notify, session);
  pthread_mutex_unlock(&session_table);
  return result;
}

static CK_RV close_locked(CK_SESSION_HANDLE session) {
  pthread_mutex_lock(&session_table);
  CK_RV result = unlocked->C_CloseSession(session);
  pthread_mutex_unlock(&session_table);
  return result;
}

/*
 * Returns functions that open and close one session at a time, for at most one module per process. tpm2-pkcs11 1.9
 * takes no lock in these two calls, so two threads can get the same handle.
 */
static CK_FUNCTION_LIST_PTR with_session_lock(CK_FUNCTION_LIST_PTR module) {
  static CK_FUNCTION_LIST locked;
  unlocked = module;
  locked = *module;
  locked.C_OpenSession = open_locked;
  locked.C_CloseSession = close_locked;
  return &locked;
}

static CK_FUNCTION_LIST_PTR loaded;

/* pkcs11js gets the module's functions from here. Asking the module twice gives two instances with p11-kit-client. */
CK_RV C_GetFunctionList(CK_FUNCTION_LIST_PTR_PTR list) {
  *list = loaded;
  return loaded == nullptr ? CKR_GENERAL_ERROR : CKR_OK;
}

static napi_value load(napi_env env, napi_callback_info info) {
  napi_value args[3], function = nullptr;
  size_t count = 3;
  char path[4097] = "";
  bool deep = false, locks_sessions = false;
  napi_get_cb_info(env, info, &count, args, nullptr, nullptr);
  napi_get_value_string_utf8(env, args[0], path, sizeof path, nullptr);
  napi_get_value_bool(env, args[1], &deep);
  napi_get_value_bool(env, args[2], &locks_sessions);
  void *library = dlopen(path, RTLD_LAZY | RTLD_LOCAL | (deep ? deep_bind_flag() : 0));
  CK_C_GetFunctionList get = library == nullptr ? nullptr : (CK_C_GetFunctionList)dlsym(library, "C_GetFunctionList");
  CK_FUNCTION_LIST_PTR module = nullptr;
  if (get == nullptr) {
    const char *why = dlerror();
    napi_throw_error(env, nullptr, why == nullptr ? "C_GetFunctionList is missing" : why);
  } else if (get(&module) != CKR_OK || module == nullptr) napi_throw_error(env, nullptr, "C_GetFunctionList failed");
  else {
    if (locks_sessions) module = with_session_lock(module);
    napi_create_function(env, "start", NAPI_AUTO_LENGTH, start, module, &function);
  }
  loaded = module;
  return function;
}

NAPI_MODULE_INIT() {
  napi_value function;
  napi_create_function(env, "load", NAPI_AUTO_LENGTH, load, nullptr, &function);
  napi_set_named_property(env, exports, "load", function);
  napi_create_function(env, "addressOf", NAPI_AUTO_LENGTH, address_of, nullptr, &function);
  napi_set_named_property(env, exports, "addressOf", function);
  return exports;
}
