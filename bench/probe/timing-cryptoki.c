/*
 * A PKCS#11 shim that wraps TARGET. It adds the CPU nanoseconds of C_SignInit and C_Sign to a 64-bit counter in the file
 * SUM, which all processes and threads share. module-time.ts compiles it.
 *
 * Functions are identified by their index in CK_FUNCTION_LIST of PKCS#11 2.40. Every argument fits in a CK_ULONG.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

typedef unsigned long word;
typedef word (*function)(word, word, word, word, word);
enum { SIGN_INIT = 42, SIGN = 43, CKR_GENERAL_ERROR = 5 };

static struct list { unsigned char version[2]; function functions[68]; } *target, own;
static uint64_t *sum;

static uint64_t used(void) {
  struct timespec time;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return time.tv_sec * 1000000000ULL + time.tv_nsec;
}

#define TIMED(name, PLACE) \
  static word name(word a, word b, word c, word d, word e) { \
    uint64_t before = used(); \
    word result = target->functions[PLACE](a, b, c, d, e); \
    __atomic_fetch_add(sum, used() - before, __ATOMIC_RELAXED); \
    return result; \
  }
TIMED(sign_init, SIGN_INIT)
TIMED(sign, SIGN)

word C_GetFunctionList(struct list **out) {
  void *library = dlopen(TARGET, RTLD_NOW | RTLD_LOCAL);
  if (library == NULL || ((word(*)(struct list **))dlsym(library, "C_GetFunctionList"))(&target) != 0) return CKR_GENERAL_ERROR;
  int file = open(SUM, O_RDWR);
  sum = mmap(NULL, sizeof *sum, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  close(file);
  if (sum == MAP_FAILED) return CKR_GENERAL_ERROR;
  own = *target;
  own.functions[SIGN_INIT] = sign_init;
  own.functions[SIGN] = sign;
  *out = &own;
  return 0;
}
