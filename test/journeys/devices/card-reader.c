/*
 * Replaces libpcsclite for OpenSC, so that no pcscd is contacted. It has one reader, whose card is smartcard-hsm.ts on
 * the loopback port PORT. A transaction locks the file LOCK.
 */

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

typedef unsigned long DWORD;
typedef struct {
  const char *name;
  void *user;
  DWORD known, now, atr_bytes;
  unsigned char atr[33];
} ReaderState;

static const char READERS[] = "Mock reader 00 00\0";
enum { CHANGED = 2, EMPTY = 0x10, PRESENT = 0x20, PROTOCOL_T1 = 2 };
static const long TIMEOUT = 0x8010000a, NO_CARD = 0x8010000c, UNSUPPORTED = 0x8010001f, REMOVED = 0x80100069;

/* Returns the length of the response, which is 0 without a card. An empty command asks for the ATR. */
static DWORD exchange(const void *command, DWORD bytes, void *response, DWORD capacity) {
  struct sockaddr_in address = {AF_INET, htons(PORT), {htonl(INADDR_LOOPBACK)}};
  char buffer[8192];
  ssize_t received = 0, part;
  int peer = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (connect(peer, (struct sockaddr *)&address, sizeof address) == 0) {
    int head = sprintf(buffer, "POST / HTTP/1.0\r\nContent-Length: %lu\r\n\r\n", bytes);
    send(peer, buffer, head, MSG_NOSIGNAL | (bytes > 0 ? MSG_MORE : 0));
    send(peer, command, bytes, MSG_NOSIGNAL);
    while ((part = TEMP_FAILURE_RETRY(read(peer, buffer + received, sizeof buffer - received))) > 0) received += part;
  }
  close(peer);
  char *gap = memmem(buffer, received, "\r\n\r\n", 4);
  if (gap == NULL) return 0;
  DWORD length = buffer + received - (gap + 4);
  if (length > capacity) return 0;
  memcpy(response, gap + 4, length);
  return length;
}

static int is_present(void) {
  unsigned char atr[33];
  return exchange("", 0, atr, sizeof atr) > 0;
}

long SCardEstablishContext(DWORD scope, void *reserved, void *reserved2, long *context) {
  *context = 1;
  return 0;
}

long SCardListReaders(long context, char *groups, char *names, DWORD *bytes) {
  if (names != NULL) memcpy(names, READERS, sizeof READERS);
  *bytes = sizeof READERS;
  return 0;
}

long SCardGetStatusChange(long context, DWORD timeout, ReaderState *states, DWORD count) {
  long result = TIMEOUT;
  for (ReaderState *state = states; state < states + count; state++) {
    state->now = 0;
    if (strcmp(state->name, READERS) != 0) continue;
    state->atr_bytes = exchange("", 0, state->atr, sizeof state->atr);
    state->now = state->atr_bytes > 0 ? PRESENT : EMPTY;
    if (state->known & state->now) continue;
    state->now |= CHANGED;
    result = 0;
  }
  return result;
}

long SCardReconnect(long card, DWORD share, DWORD protocols, DWORD action, DWORD *protocol) {
  *protocol = PROTOCOL_T1;
  return is_present() ? 0 : NO_CARD;
}

long SCardConnect(long context, char *name, DWORD share, DWORD protocols, long *card, DWORD *protocol) {
  if (!is_present()) return NO_CARD;
  *card = open(LOCK, O_RDONLY | O_CLOEXEC);
  *protocol = PROTOCOL_T1;
  return 0;
}

long SCardTransmit(long card, void *sent, void *command, DWORD bytes, void *received, void *response, DWORD *length) {
  *length = exchange(command, bytes, response, *length);
  return *length > 0 ? 0 : REMOVED;
}

long SCardDisconnect(long card, DWORD action) { return close(card); }
long SCardBeginTransaction(long card) { return flock(card, LOCK_EX); }
long SCardEndTransaction(long card, DWORD action) { return flock(card, LOCK_UN); }
long SCardStatus() { return is_present() ? 0 : REMOVED; }
long SCardReleaseContext() { return 0; }
long SCardCancel() { return 0; }
long SCardGetAttrib() { return UNSUPPORTED; }
long SCardControl() { return UNSUPPORTED; }
