/*
 * A Node-API add-on that sends one Unix datagram, which Node cannot do. broker/server/process/systemd.ts describes its
 * interface and is its only caller.
 */

#include <errno.h>
#include <node_api.h>
#include <stddef.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* addon.cjs searches the binary for this text, and rebuilds a binary that is out of date. */
[[gnu::used]] static const char build_id[] = BUILD_ID;

/* macOS lacks it, and has no systemd either. */
#ifndef SOCK_CLOEXEC
#define SOCK_CLOEXEC 0
#endif

/* Returns 0 or an errno. */
static int send_to(const char *path, size_t path_length, const void *message, size_t length) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  if (path_length >= sizeof address.sun_path) return ENAMETOOLONG;
  memcpy(address.sun_path, path, path_length);
  int descriptor = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0) return errno;
  socklen_t address_length = offsetof(struct sockaddr_un, sun_path) + path_length;
  ssize_t sent = sendto(descriptor, message, length, MSG_DONTWAIT, (struct sockaddr *)&address, address_length);
  int error = sent < 0 ? errno : 0;
  close(descriptor);
  return error;
}

static napi_value send_datagram(napi_env env, napi_callback_info info) {
  napi_value arguments[2];
  size_t count = 2, path_length, length;
  void *path, *message;
  if (napi_get_cb_info(env, info, &count, arguments, nullptr, nullptr) != napi_ok ||
      napi_get_buffer_info(env, arguments[0], &path, &path_length) != napi_ok ||
      napi_get_buffer_info(env, arguments[1], &message, &length) != napi_ok) {
    napi_throw_type_error(env, nullptr, "expected two buffers");
    return nullptr;
  }
  int error = send_to(path, path_length, message, length);
  if (error != 0) napi_throw_error(env, nullptr, strerror(error));
  return nullptr;
}

NAPI_MODULE_INIT() {
  napi_value function;
  napi_create_function(env, "send", NAPI_AUTO_LENGTH, send_datagram, nullptr, &function);
  napi_set_named_property(env, exports, "send", function);
  return exports;
}
