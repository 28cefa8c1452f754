/*
 * Preloaded into token workers. At each login SoftHSM2 empties token.object and then writes it again, so a kill in
 * between destroys the token, which no HSM does. Without the truncation, one write() replaces the file. A worker changes
 * only the flags and the PIN, so the file keeps its length.
 */

#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int ftruncate(int fd, off_t length) {
  char link[32], path[4096] = "";
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  const char *name = readlink(link, path, sizeof path - 1) > 0 ? strrchr(path, '/') : NULL;
  if (name != NULL && strcmp(name, "/token.object") == 0) return 0;
  return syscall(SYS_ftruncate, fd, length);
}
