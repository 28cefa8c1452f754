package lastmile.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import io.grpc.Deadline;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Supplier;
import lastmile.client.LastmileException.Performed;

/** Repeats one call with backoff until its deadline. */
final class Retries {
  private static final Set<String> TRANSIENT =
      Set.of(
          Reasons.BUSY,
          Reasons.TOKEN_UNREACHABLE,
          Reasons.AUDIT_UNAVAILABLE,
          Reasons.STATE_UNAVAILABLE,
          Reasons.BROKER_UNREACHABLE,
          Reasons.CONNECTION_LOST);
  private static final long BASE_MS = 20;
  private static final long CAP_MS = 1000;

  /** A retry is late if it has less time than this, and less than the call has already taken. */
  private static final long LATE_RETRY_MS = 1000;

  /** A broker ends a wait at most 2 s before the deadline, unless its max_deadline is shorter. */
  private static final long RESUME_WAIT_MS = 2500;

  interface Sleeper {
    void sleep(long milliseconds) throws InterruptedException;
  }

  private final Deadline deadline;
  private final long totalMs;
  private final boolean isIdempotent;
  private final boolean waitsForApproval;
  private final Sleeper sleeper;
  private int retries;
  private boolean mayHaveRun;
  private boolean hasResumedWait;

  /** The failure that the current attempt retries, if that attempt is late. */
  private LastmileException lateRetryCause;

  Retries(Deadline deadline, boolean isIdempotent, boolean waitsForApproval, Sleeper sleeper) {
    this.deadline = deadline;
    this.totalMs = remainingMs();
    this.isIdempotent = isIdempotent;
    this.waitsForApproval = waitsForApproval;
    this.sleeper = sleeper;
  }

  static boolean isTransient(LastmileException error) {
    if (error.is(Reasons.APPROVAL_REQUIRED)) {
      // The broker interrupted a wait, to shut down or to report the request that it opened.
      return "true".equals(error.metadata().get("ask_again"));
    }
    return error.isMarkedRetryable() || TRANSIENT.contains(error.reason());
  }

  /** Returns the first result, or throws the last error. */
  <T> T run(Supplier<T> attempt) {
    while (!Thread.currentThread().isInterrupted()) {
      try {
        return attempt.get();
      } catch (LastmileException error) {
        mayHaveRun |= error.performed() != Performed.NO;
        requireRetry(error);
        backOff(error);
      }
    }
    throw reported(LastmileException.interrupted());
  }

  /** Throws unless another attempt may follow this error. */
  private void requireRetry(LastmileException error) {
    // Report the outage, so that it does not randomly appear as DEADLINE_EXCEEDED.
    if (lateRetryCause != null && error.is(Reasons.DEADLINE_EXCEEDED)) {
      throw reported(lateRetryCause);
    }
    if (mayHaveRun && !isIdempotent) {
      throw reported(error);
    }
    // The approval was rejected between two attempts. Another one would ask the approvers again.
    if (hasResumedWait && error.metadata().containsKey("cooldown")) {
      throw reported(error);
    }
    if (resumesWait(error)) {
      hasResumedWait = true;
      return;
    }
    if (!isTransient(error) && !refills(error)) {
      throw reported(error);
    }
  }

  private boolean resumesWait(LastmileException error) {
    if (!waitsForApproval) {
      return false;
    }
    if (isTransient(error)) {
      return true;
    }
    boolean isCutShort = isOpenApproval(error) || error.is(Reasons.DEADLINE_EXCEEDED);
    return isCutShort && remainingMs() > RESUME_WAIT_MS;
  }

  private void backOff(LastmileException error) {
    if (isOpenApproval(error)) {
      retries = 0;
    }
    // Full jitter, so that clients that failed together do not retry together.
    long jitterMs =
        ThreadLocalRandom.current().nextLong(Math.min(CAP_MS, BASE_MS << Math.min(retries, 10)));
    long waitMs = error.retryAfter().orElse(Duration.ZERO).toMillis() + 1 + jitterMs;
    if (waitMs >= remainingMs()) {
      throw reported(error);
    }
    retries++;
    try {
      sleeper.sleep(waitMs);
    } catch (InterruptedException interrupted) {
      throw reported(LastmileException.interrupted());
    }
    boolean isLate = remainingMs() < Math.min(LATE_RETRY_MS, totalMs - remainingMs());
    // After a renewal or a refilled limit, the error no longer applies.
    boolean isResolved = error.isMarkedRetryable() || refills(error);
    lateRetryCause = isLate && !isResolved ? error : null;
  }

  private static boolean refills(LastmileException error) {
    return error.is(Reasons.RATE_LIMITED)
        && error.performed() == Performed.NO
        && error.retryAfter().isPresent();
  }

  private static boolean isOpenApproval(LastmileException error) {
    return error.is(Reasons.APPROVAL_REQUIRED) && "open".equals(error.metadata().get("state"));
  }

  private LastmileException reported(LastmileException error) {
    if (mayHaveRun && error.performed() == Performed.NO) {
      return error.withPerformed(Performed.UNKNOWN);
    }
    return error;
  }

  private long remainingMs() {
    return deadline.timeRemaining(MILLISECONDS);
  }
}
