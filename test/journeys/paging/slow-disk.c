/*
 * Delays the writes to files that were opened with O_DSYNC, as the audit log's segments are, in every process of a
 * journey's mount namespace. The delay is in a shared mapping, so running processes see a change at once.
 */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static const volatile uint32_t *delay_ms;
static ssize_t (*real_pwrite64)(int, const void *, size_t, off64_t);

__attribute__((constructor)) static void map_delay(void) {
  real_pwrite64 = dlsym(RTLD_NEXT, "pwrite64");
  int file = open("/etc/disk.delay", O_RDONLY);
  delay_ms = mmap(NULL, sizeof *delay_ms, PROT_READ, MAP_SHARED, file, 0);
  if (delay_ms == MAP_FAILED) abort();
  close(file);
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
  uint32_t ms = *delay_ms;
  if (ms > 0 && (fcntl(file, F_GETFL) & O_DSYNC) != 0) usleep(ms * 1000);
  return real_pwrite64(file, bytes, length, offset);
}
