package lastmile.client;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import io.grpc.Deadline;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeoutException;
import java.util.function.LongSupplier;
import java.util.function.Supplier;
import lastmile.client.LastmileException.Performed;
import lastmile.v1.AttestResponse;

/**
 * Maintains one broker's credential. The first call after half of its lifetime starts a renewal,
 * and proceeds with the current one. An idle client does nothing. Times are monotonic milliseconds.
 */
final class Attester {
  /** Errors that a new credential may fix. CREDENTIAL_FROZEN is excluded, so the caller sees it. */
  private static final Set<String> STALE =
      Set.of(
          Reasons.CREDENTIAL_MISSING,
          Reasons.CREDENTIAL_INVALID,
          Reasons.CREDENTIAL_EXPIRED,
          Reasons.CREDENTIAL_REVOKED,
          Reasons.CREDENTIAL_WRONG_HOLDER);

  private static final Set<String> TRANSIENT =
      Set.of(
          Reasons.DEADLINE_EXCEEDED,
          Reasons.EVIDENCE_CHALLENGE_INVALID,
          Reasons.EVIDENCE_UNVERIFIABLE);

  /** How long a failure is repeated to callers before the broker is contacted again. */
  private static final long REJECTION_CACHE_MS = 1000;

  private static final long OUTAGE_CACHE_MS = 50;

  private final Supplier<AttestResponse> exchange;
  private final LongSupplier clock;
  private final Executor executor;
  private String credential;
  private long usableUntil = Long.MIN_VALUE;
  private long renewAt = Long.MIN_VALUE;
  private long failureCachedUntil = Long.MIN_VALUE;

  /** The running attestation, or else the last one. */
  private CompletableFuture<String> latest = CompletableFuture.completedFuture(null);

  Attester(Supplier<AttestResponse> exchange) {
    this(exchange, () -> NANOSECONDS.toMillis(System.nanoTime()), Attester::startDaemon);
  }

  Attester(Supplier<AttestResponse> exchange, LongSupplier clock, Executor executor) {
    this.exchange = exchange;
    this.clock = clock;
    this.executor = executor;
  }

  /** Takes over the credential of an earlier connection with the same target. */
  synchronized void inheritFrom(Attester previous) {
    synchronized (previous) {
      credential = previous.credential;
      usableUntil = previous.usableUntil;
      renewAt = previous.renewAt;
    }
  }

  /** Returns a usable credential, and waits for one only if there is none. */
  String credential(Deadline deadline) {
    try {
      return usableOrPending().get(deadline.timeRemaining(NANOSECONDS), NANOSECONDS);
    } catch (InterruptedException interrupted) {
      throw LastmileException.interrupted();
    } catch (TimeoutException late) {
      throw LastmileException.deadlineExceeded("attesting");
    } catch (ExecutionException failed) {
      // The waiting call was never sent. The copy also has that call's stack trace.
      throw ((LastmileException) failed.getCause()).withPerformed(Performed.NO);
    }
  }

  /** Discards a credential that the broker no longer accepts. Returns the error to throw. */
  synchronized LastmileException recover(String used, LastmileException error) {
    if (!STALE.contains(error.reason())) {
      return error;
    }
    // When several calls are rejected together, later ones must keep the first one's replacement.
    if (used.equals(credential)) {
      usableUntil = Long.MIN_VALUE;
    }
    return error.markedRetryable();
  }

  private synchronized CompletableFuture<String> usableOrPending() {
    long now = clock.getAsLong();
    boolean isUsable = now < usableUntil;
    boolean isDue = !isUsable || now >= renewAt;
    if (isDue && latest.isDone() && now >= failureCachedUntil) {
      // Calls share an attestation, so neither their deadlines nor their interrupts may end it.
      executor.execute(this::attest);
      latest = new CompletableFuture<>();
    }
    return isUsable ? CompletableFuture.completedFuture(credential) : latest;
  }

  private void attest() {
    long askedAt = clock.getAsLong();
    try {
      succeed(exchange.get(), askedAt);
    } catch (LastmileException error) {
      fail(error);
    } catch (RuntimeException | Error unexpected) {
      // Without a result, every later call would wait for this attestation.
      fail(LastmileException.unsent(Reasons.INTERNAL, "cannot attest", unexpected));
    }
  }

  private synchronized void succeed(AttestResponse response, long askedAt) {
    long lifetime = Integer.toUnsignedLong(response.getExpiresInMs());
    credential = response.getCredential();
    renewAt = askedAt + lifetime / 2;
    usableUntil = askedAt + lifetime * 95 / 100;
    latest.complete(credential);
  }

  private synchronized void fail(LastmileException error) {
    long now = clock.getAsLong();
    boolean isOutage = TRANSIENT.contains(error.reason()) || Retries.isTransient(error);
    failureCachedUntil = now + (isOutage ? OUTAGE_CACHE_MS : REJECTION_CACHE_MS);
    if (now < usableUntil) {
      // Try more often as the expiry approaches, but not on every call.
      renewAt = now + Math.max(REJECTION_CACHE_MS, (usableUntil - now) / 8);
    }
    latest.completeExceptionally(isOutage ? error.markedRetryable() : error);
  }

  private static void startDaemon(Runnable task) {
    Thread thread = new Thread(task, "lastmile-attester");
    thread.setDaemon(true);
    thread.start();
  }
}
