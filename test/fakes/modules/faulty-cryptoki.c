/*
 * A PKCS#11 wrapper that forwards every call and injects faults. It can fail a call with any CKR code before or after
 * it runs, delay it, corrupt a byte of its result, or crash. It can also lock after wrong PINs, limit the number of
 * sessions, and lose its sessions, its login, a key or the whole device.
 * It counts calls, open sessions, and C_Finalize with a call in flight.
 *
 * A test controls it through a shared file: `struct control` below, in native byte order. Compiled by
 * faulty-cryptoki.ts. Environment: FAULTY_TARGET (the real library), FAULTY_CONTROL (the file, optional).
 *
 * The functions of PKCS#11 2.40 take up to eight arguments, each a CK_ULONG, a CK_BYTE or a pointer, and come in the
 * order of the standard's CK_FUNCTION_LIST, so one generic wrapper per index covers them all.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

typedef unsigned long word;
typedef word (*function)(word, word, word, word, word, word, word, word);

enum { FUNCTIONS = 68 };
enum { INITIALIZE = 0, FINALIZE = 1, GET_FUNCTION_LIST = 3, OPEN_SESSION = 12, CLOSE_SESSION = 13, CLOSE_ALL = 14, ENCRYPT = 30,
       DECRYPT = 34, SIGN = 43, WRAP_KEY = 60 };
enum { GET_TOKEN_INFO = 6, FIRMWARE_AT = 96 + 11 * sizeof(word) + 2 }; /* offset of firmwareVersion in CK_TOKEN_INFO */
enum { CRASH = 0xffffffff };
enum { SET_PIN = 11, LOGIN = 18 };
enum { GET_SLOT_LIST = 4, GET_SESSION_INFO = 15, GET_ATTRIBUTES = 24, FIND_OBJECTS = 27, ENCRYPT_INIT = 29, DECRYPT_INIT = 33, SIGN_INIT = 42,
       GENERATE_RANDOM = 64 };
enum { CKA_LABEL = 3, CKM_EDDSA = 0x1057, CKS_RW_PUBLIC_SESSION = 2, SESSIONS = 65536 };
enum { CKR_KEY_HANDLE_INVALID = 0x60, CKR_OBJECT_HANDLE_INVALID = 0x82, CKR_SESSION_HANDLE_INVALID = 0xb3,
       CKR_USER_ALREADY_LOGGED_IN = 0x100, CKR_USER_NOT_LOGGED_IN = 0x101 };
enum { CKR_GENERAL_ERROR = 5, CKR_PIN_INCORRECT = 0xa0, CKR_PIN_LOCKED = 0xa4, CKR_SESSION_COUNT = 0xb1 };

struct rule {
  uint32_t code;      /* the CKR code to return, CRASH, or 0 */
  uint32_t times;     /* remaining failures */
  uint32_t after;     /* 1: fail after the real call */
  uint32_t delay_ms;  /* before every call */
  uint32_t corrupt;   /* remaining results to corrupt */
  uint32_t calls;     /* number of calls */
  uint32_t fired;     /* number of injected failures and corruptions */
  uint32_t in_flight; /* running calls of this function */
  uint32_t spared;    /* calls to let through before the first failure or corruption */
  uint32_t busy_us;   /* total time in the call over all threads, excluding queueing; wraps around */
  uint32_t stall_ms;  /* part of the failure, with or without a code: the answer comes this late */
  uint32_t one_in;    /* failures and corruptions affect one call in this many, at random; 0: every call */
  uint32_t mechanism; /* they affect only operations with this mechanism; 0: any */
};

struct control {
  struct rule rules[FUNCTIONS];
  uint32_t session_limit; /* 0: none */
  uint32_t sessions;      /* open in the process that initialised last */
  uint32_t finalized_in_flight;
  uint32_t in_flight;
  uint32_t capacity;      /* maximum concurrent delayed calls, while others queue; 0: unlimited */
  uint32_t firmware;      /* major + 256 * minor; 0: the real token's version */
  uint32_t lock_after;    /* wrong PINs after which the right one is refused too; 0: never */
  uint32_t wrong_pins;    /* never reset, as on a TPM */
  uint32_t seed;          /* for `one_in` */
  uint32_t connection;    /* a session ends when this changes */
  uint32_t logged_out;    /* 1 until the next C_Login */
  uint32_t absent_code;   /* while not 0, no slot is listed and calls to the token return this */
  uint32_t hits;          /* faults injected into operations with a key, except EdDSA, which signs checkpoints */
  char lost_label[64];    /* objects whose label contains this are gone; empty: none */
};

struct list {
  unsigned char version[2];
  function functions[FUNCTIONS];
};

static struct control *control;
static struct list *target;
static struct list own;
/* The device's `capacity` execution slots, which the threads of one process acquire and release. */
static pthread_mutex_t places = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t place_free = PTHREAD_COND_INITIALIZER;
static uint32_t places_taken;
/* Indexed by session handle, which SoftHSM assigns sequentially. */
static struct { uint32_t connection; word mechanism; } sessions[SESSIONS];

static int take(uint32_t *left) {
  uint32_t now = __atomic_load_n(left, __ATOMIC_SEQ_CST);
  while (now > 0)
    if (__atomic_compare_exchange_n(left, &now, now - 1, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) return 1;
  return 0;
}

static uint64_t now_us(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static void add(uint32_t *counter, int32_t n) { __atomic_add_fetch(counter, n, __ATOMIC_SEQ_CST); }

static void take_place(void) {
  pthread_mutex_lock(&places);
  while (control->capacity > 0 && places_taken >= control->capacity) pthread_cond_wait(&place_free, &places);
  places_taken++;
  pthread_mutex_unlock(&places);
}

static void give_place(void) {
  pthread_mutex_lock(&places);
  places_taken--;
  pthread_cond_signal(&place_free);
  pthread_mutex_unlock(&places);
}

static void sleep_ms(uint32_t ms) {
  struct timespec wait = {ms / 1000, (long)(ms % 1000) * 1000000};
  while (nanosleep(&wait, &wait) != 0) {}
}

static int begins_operation(int n) { return n == SIGN_INIT || n == ENCRYPT_INIT || n == DECRYPT_INIT; }

static void count_hit(int n, word session) {
  if (!begins_operation(n) && !begins_operation(n - 1)) return;
  if (sessions[session % SESSIONS].mechanism != CKM_EDDSA) add(&control->hits, 1);
}

/* Says whether the rule's faults apply to its call with this number. The hash is SplitMix64. */
static int is_selected(int n, uint32_t number, word session) {
  const struct rule *rule = &control->rules[n];
  uint32_t one_in = rule->one_in;
  uint64_t hash = (((uint64_t)control->seed << 40) + ((uint64_t)n << 32) + number) * 0x9e3779b97f4a7c15;
  if (rule->mechanism != 0 && rule->mechanism != sessions[session % SESSIONS].mechanism) return 0;
  if (one_in == 0) return 1;
  hash = (hash ^ (hash >> 30)) * 0xbf58476d1ce4e5b9;
  hash = (hash ^ (hash >> 27)) * 0x94d049bb133111eb;
  return (hash ^ (hash >> 31)) % one_in == 0;
}

static int is_lost(word session, word object) {
  char label[256] = "";
  word attribute[3] = {CKA_LABEL, (word)label, sizeof label - 1};
  if (control->lost_label[0] == 0) return 0;
  if (target->functions[GET_ATTRIBUTES](session, object, (word)attribute, 1, 0, 0, 0, 0) != 0) return 0;
  return strstr(label, control->lost_label) != NULL;
}

/* Returns the code for a call that needs something which the token has lost, or 0. Closing always works. */
static word loss(int n, word session, word b, word c) {
  int uses_session = n >= GET_SESSION_INFO && n <= GENERATE_RANDOM;
  if (!uses_session && n != GET_TOKEN_INFO && n != OPEN_SESSION) return 0;
  if (control->absent_code != 0) return control->absent_code;
  if (!uses_session) return 0;
  if (sessions[session % SESSIONS].connection != control->connection) return CKR_SESSION_HANDLE_INVALID;
  if (n == GET_ATTRIBUTES && is_lost(session, b)) return CKR_OBJECT_HANDLE_INVALID;
  if (!begins_operation(n)) return 0;
  if (control->logged_out) return CKR_USER_NOT_LOGGED_IN;
  return is_lost(session, c) ? CKR_KEY_HANDLE_INVALID : 0;
}

static void hide_objects(word session, word *objects, word *count) {
  word kept = 0;
  for (word i = 0; i < *count; i++)
    if (!control->logged_out && !is_lost(session, objects[i])) objects[kept++] = objects[i];
  *count = kept;
}

/* Makes the answer of a successful call agree with the losses. */
static void show_losses(int n, word a, word b, word c, word d, word e) {
  if (n == OPEN_SESSION) sessions[*(word *)e % SESSIONS].connection = control->connection;
  if (n == GET_SLOT_LIST && control->absent_code != 0) *(word *)c = 0;
  if (n == GET_SESSION_INFO && control->logged_out) ((word *)b)[1] = CKS_RW_PUBLIC_SESSION;
  if (n == FIND_OBJECTS) hide_objects(a, (word *)b, (word *)d);
  if (n == LOGIN) control->logged_out = 0;
}

static void corrupt(int n, struct rule *rule, word session, word d, word e, word f) {
  unsigned char *bytes = (unsigned char *)(n == WRAP_KEY ? e : d);
  word *length = (word *)(n == WRAP_KEY ? f : e);
  if (n != SIGN && n != ENCRYPT && n != DECRYPT && n != WRAP_KEY) return;
  if (bytes == NULL || length == NULL || *length == 0 || rule->corrupt == 0) return;
  if (take(&rule->spared) || !take(&rule->corrupt)) return;
  bytes[*length / 2] ^= 1;
  add(&rule->fired, 1);
  count_hit(n, session);
}

/* Holds a lock from the check of the limit until the count, so that concurrent calls cannot exceed the limit together. */
static word open_session(word a, word b, word c, word d, word e, word f, word g, word h) {
  static pthread_mutex_t opening = PTHREAD_MUTEX_INITIALIZER;
  uint32_t limit = control->session_limit;
  word result = CKR_SESSION_COUNT;
  if (limit > 0) pthread_mutex_lock(&opening);
  if (limit == 0 || control->sessions < limit) result = target->functions[OPEN_SESSION](a, b, c, d, e, f, g, h);
  if (result == 0) add(&control->sessions, 1);
  if (limit > 0) pthread_mutex_unlock(&opening);
  return result;
}

static word run(int n, word a, word b, word c, word d, word e, word f, word g, word h) {
  struct rule *rule = &control->rules[n];
  uint32_t delay_ms = __atomic_load_n(&rule->delay_ms, __ATOMIC_SEQ_CST);
  uint32_t code = 0, stall_ms = 0;
  uint64_t began;
  word result, lost;
  int selected, fires_after = 0;
  if (begins_operation(n) && b != 0) sessions[a % SESSIONS].mechanism = *(word *)b;
  selected = is_selected(n, __atomic_add_fetch(&rule->calls, 1, __ATOMIC_SEQ_CST), a);
  if (n == INITIALIZE) control->sessions = control->in_flight = 0;
  if (n == FINALIZE && __atomic_load_n(&control->in_flight, __ATOMIC_SEQ_CST) > 0) add(&control->finalized_in_flight, 1);
  add(&control->in_flight, 1);
  add(&rule->in_flight, 1);
  if (delay_ms > 0) take_place();
  began = now_us();
  if (delay_ms > 0) sleep_ms(delay_ms);
  if (selected && (rule->code != 0 || rule->stall_ms != 0) && !take(&rule->spared) && take(&rule->times)) {
    code = rule->code;
    stall_ms = rule->stall_ms;
    fires_after = rule->after && code != CRASH;
    if (!fires_after) add(&rule->fired, 1);
    count_hit(n, a);
  }
  if (code == CRASH) kill(getpid(), SIGKILL);
  lost = loss(n, a, b, c);
  if (lost != 0) {
    add(&rule->fired, 1);
    count_hit(n, a);
  }
  if (lost != 0) result = lost;
  else if ((n == LOGIN || n == SET_PIN) && control->lock_after > 0 && control->wrong_pins >= control->lock_after) result = CKR_PIN_LOCKED;
  else if (code != 0 && !fires_after) result = code;
  else {
    result = n == OPEN_SESSION ? open_session(a, b, c, d, e, f, g, h) : target->functions[n](a, b, c, d, e, f, g, h);
    if (result == CKR_PIN_INCORRECT) add(&control->wrong_pins, 1);
    if (result == CKR_USER_ALREADY_LOGGED_IN && control->logged_out) result = 0;
    if (result == 0) {
      if (selected) corrupt(n, rule, a, d, e, f);
      show_losses(n, a, b, c, d, e);
      if (n == GET_TOKEN_INFO && control->firmware != 0) memcpy((char *)b + FIRMWARE_AT, &control->firmware, 2);
      if (n == CLOSE_SESSION) add(&control->sessions, -1);
      if (n == CLOSE_ALL) control->sessions = 0;
    }
    if (code != 0) result = code;
  }
  /* Only now may a test rely on the real call's effect. It may kill this process as soon as it sees the count. */
  if (fires_after) add(&rule->fired, 1);
  if (stall_ms > 0) sleep_ms(stall_ms);
  if (delay_ms > 0) give_place();
  add(&rule->busy_us, (int32_t)(now_us() - began));
  add(&rule->in_flight, -1);
  add(&control->in_flight, -1);
  return result;
}

#define W(n) \
  static word w##n(word a, word b, word c, word d, word e, word f, word g, word h) { return run(n, a, b, c, d, e, f, g, h); }
#define TEN(M, t) M(t##0) M(t##1) M(t##2) M(t##3) M(t##4) M(t##5) M(t##6) M(t##7) M(t##8) M(t##9)
#define ALL(M) \
  M(0) M(1) M(2) M(3) M(4) M(5) M(6) M(7) M(8) M(9) \
  TEN(M, 1) TEN(M, 2) TEN(M, 3) TEN(M, 4) TEN(M, 5) M(60) M(61) M(62) M(63) M(64) M(65) M(66) M(67)
ALL(W)
#define NAME(n) w##n,
static const function wrappers[FUNCTIONS] = {ALL(NAME)};

/* Opens FAULTY_CONTROL, or else the file `control` beside this library. */
static int open_control(void) {
  const char *file = getenv("FAULTY_CONTROL");
  if (file != NULL) return open(file, O_RDWR);
  Dl_info self;
  char beside[4096];
  if (dladdr((void *)open_control, &self) == 0) return -1;
  snprintf(beside, sizeof beside, "%.*s/control", (int)(strrchr(self.dli_fname, '/') - self.dli_fname), self.dli_fname);
  return open(beside, O_RDWR);
}

word C_GetFunctionList(void **out) {
  if (target == NULL) {
    const char *path = getenv("FAULTY_TARGET");
    void *library = path == NULL ? NULL : dlopen(path, RTLD_NOW | RTLD_LOCAL);
    word (*get)(struct list **) = library == NULL ? NULL : (word(*)(struct list **))dlsym(library, "C_GetFunctionList");
    int fd = open_control();
    if (get == NULL || fd < 0) return CKR_GENERAL_ERROR;
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    if (control == MAP_FAILED || get(&target) != 0) return CKR_GENERAL_ERROR;
    memcpy(own.version, target->version, sizeof own.version);
    memcpy(own.functions, wrappers, sizeof wrappers);
    own.functions[GET_FUNCTION_LIST] = (function)C_GetFunctionList;
  }
  *out = &own;
  return 0;
}
