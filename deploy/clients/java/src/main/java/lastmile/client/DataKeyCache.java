package lastmile.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import com.google.protobuf.ByteString;
import io.grpc.Deadline;
import java.time.Duration;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.SequencedMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.function.Supplier;

/**
 * Reuses data keys for a limited time and number of uses. A key is wiped once it has left the cache
 * and every call that waited for it has its copy. All clients behave alike, and
 * deploy/clients/data-key-cache.json has the cases.
 */
final class DataKeyCache {
  private static final int MAX_CACHED_KEYS = 1000;

  /**
   * The broker's answer for {@code seal} or {@code open}. Its owner wipes the plaintext.
   *
   * @param isShared false if the key may serve only the call that fetched it
   */
  record Key(
      byte[] plaintext, ByteString wrapped, int envelopeVersion, int version, boolean isShared) {
    Key copy() {
      return new Key(plaintext.clone(), wrapped, envelopeVersion, version, isShared);
    }
  }

  interface Fetcher {
    /** Asks the broker. {@code share} says if the cache wants to keep the key. */
    Key fetch(boolean share);
  }

  /** The monotonic clock stops while the machine is suspended, and the wall clock can go back. */
  record Moment(long monotonicNanos, long wallMillis) {
    static Moment now() {
      return new Moment(System.nanoTime(), System.currentTimeMillis());
    }

    long nanosSince(Moment earlier) {
      long byWall = MILLISECONDS.toNanos(wallMillis - earlier.wallMillis);
      return Math.max(monotonicNanos - earlier.monotonicNanos, byWall);
    }
  }

  /** One request to the broker, and then its key. */
  private final class Entry {
    final Object scope;
    final Moment askedAt = clocks.get();
    final CompletableFuture<Void> expiry = new CompletableFuture<>();

    /** Opens once the key or the error is set, or the request's own caller has given up. */
    final CountDownLatch answered = new CountDownLatch(1);

    Key key;
    LastmileException error;

    /** A call takes its use before the key arrives, so a burst sends all its requests at once. */
    int usesLeft = maxUses;

    /** The calls that have yet to copy the key. */
    int holders;

    Entry(Object scope) {
      this.scope = scope;
    }

    boolean isTooOld() {
      return clocks.get().nanosSince(askedAt) >= maxAgeNanos;
    }
  }

  private record Held(Entry entry, boolean isFirst) {}

  private final long maxAgeNanos;
  private final int maxUses;
  private final Supplier<Moment> clocks;

  /** Oldest first. */
  private final SequencedMap<Object, Entry> entries = new LinkedHashMap<>();

  private boolean isClosed;

  DataKeyCache(Duration maxAge, int maxUses, Supplier<Moment> clocks) {
    maxAgeNanos = NANOSECONDS.convert(maxAge);
    this.maxUses = maxUses;
    this.clocks = clocks;
  }

  /** Returns a key that the caller wipes. The scope has everything that the broker decides on. */
  Key get(Object scope, Deadline deadline, Fetcher fetcher) {
    for (Held held = hold(scope); held != null; held = hold(scope)) {
      Entry entry = held.entry();
      try {
        if (held.isFirst()) {
          return fetchFirst(entry, fetcher);
        }
        await(entry, deadline);
        if (entry.key == null) {
          continue;
        }
        if (entry.key.isShared() && !entry.isTooOld()) {
          return entry.key.copy();
        }
        break;
      } finally {
        release(entry);
      }
    }
    return fetcher.fetch(false);
  }

  synchronized void close() {
    isClosed = true;
    List.copyOf(entries.values()).forEach(this::remove);
  }

  /** Takes one use of an entry, which the caller must release. Returns null once closed. */
  private synchronized Held hold(Object scope) {
    if (isClosed) {
      return null;
    }
    Entry found = entries.get(scope);
    Entry entry = found == null || found.isTooOld() ? add(scope) : found;
    entry.holders++;
    entry.usesLeft--;
    if (entry.usesLeft == 0) {
      remove(entry);
    }
    return new Held(entry, entry != found);
  }

  private Entry add(Object scope) {
    Entry replaced = entries.get(scope);
    if (replaced != null) {
      remove(replaced);
    }
    if (entries.size() >= MAX_CACHED_KEYS) {
      remove(entries.firstEntry().getValue());
    }
    Entry entry = new Entry(scope);
    entries.put(scope, entry);
    entry.expiry.completeOnTimeout(null, maxAgeNanos, NANOSECONDS).thenRun(() -> remove(entry));
    return entry;
  }

  private Key fetchFirst(Entry entry, Fetcher fetcher) {
    try {
      entry.key = fetcher.fetch(maxUses > 1);
      return entry.key.copy();
    } catch (LastmileException error) {
      if (!error.is(Reasons.DEADLINE_EXCEEDED) && !error.is(Reasons.CANCELLED)) {
        entry.error = error;
      }
      throw error;
    } finally {
      if (entry.key == null || !entry.key.isShared()) {
        remove(entry);
      }
      entry.answered.countDown();
    }
  }

  /** Waits for another call's request, and throws a copy of its error. */
  private static void await(Entry entry, Deadline deadline) {
    try {
      if (!entry.answered.await(deadline.timeRemaining(NANOSECONDS), NANOSECONDS)) {
        throw LastmileException.deadlineExceeded("another call fetched the data key");
      }
    } catch (InterruptedException interrupted) {
      throw LastmileException.interrupted();
    }
    if (entry.error != null) {
      throw entry.error.withPerformed(entry.error.performed());
    }
  }

  private synchronized void release(Entry entry) {
    entry.holders--;
    wipeIfUnused(entry);
  }

  private synchronized void remove(Entry entry) {
    entry.expiry.cancel(false);
    entries.remove(entry.scope, entry);
    wipeIfUnused(entry);
  }

  private void wipeIfUnused(Entry entry) {
    if (entry.holders == 0 && entry.key != null && entries.get(entry.scope) != entry) {
      Arrays.fill(entry.key.plaintext(), (byte) 0);
    }
  }
}
