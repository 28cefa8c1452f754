package lastmile.client;

import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The failure of a call or of {@code connect}. Match on {@link #reason}, not on the message. */
public final class LastmileException extends RuntimeException {
  private static final long serialVersionUID = 1;
  private static final Pattern SECONDS = Pattern.compile("(\\d{1,9}(?:\\.\\d{1,9})?)s");

  /** Whether a failed call used the key. */
  public enum Performed {
    /** The key was not used. */
    NO,
    /** The key may have been used. */
    UNKNOWN,
    /** The key was used, but the result was withheld. */
    YES
  }

  private final String reason;
  private final String description;
  private final Performed performed;
  private final Map<String, String> metadata;
  private boolean isMarkedRetryable;

  /** Creates an error, for example in a test of code that calls the client. */
  public LastmileException(
      String reason,
      String message,
      Performed performed,
      Map<String, String> metadata,
      Throwable cause) {
    super(reason + ": " + message, cause);
    this.description = message;
    this.reason = reason;
    this.performed = performed;
    this.metadata = Map.copyOf(metadata);
  }

  /** Creates the error of a request that was never sent. */
  static LastmileException unsent(String reason, String message) {
    return unsent(reason, message, null);
  }

  static LastmileException unsent(String reason, String message, Throwable cause) {
    return new LastmileException(reason, message, Performed.NO, Map.of(), cause);
  }

  /** Creates the error of a call that used the key, but whose result is unusable. */
  static LastmileException withheld(String reason, String message) {
    return new LastmileException(reason, message, Performed.YES, Map.of(), null);
  }

  static LastmileException invalid(String message) {
    return unsent(Reasons.REQUEST_INVALID, message);
  }

  static LastmileException deadlineExceeded(String activity) {
    return unsent(Reasons.DEADLINE_EXCEEDED, "the deadline passed while " + activity);
  }

  /** Also restores the thread's interrupt status, which a blocking method has cleared. */
  static LastmileException interrupted() {
    Thread.currentThread().interrupt();
    return unsent(Reasons.CANCELLED, "the calling thread was interrupted");
  }

  /** Returns one of {@link Reasons}. The message also starts with it. */
  public String reason() {
    return reason;
  }

  /** Returns whether any attempt of the call used the key. */
  public Performed performed() {
    return performed;
  }

  /** Returns the broker's details, such as {@code approval}. */
  public Map<String, String> metadata() {
    return metadata;
  }

  /**
   * Returns the time until a rate limit refills. Empty for an exhausted budget and other errors.
   */
  public Optional<Duration> retryAfter() {
    Matcher seconds = SECONDS.matcher(metadata.getOrDefault("retry_after", ""));
    if (!seconds.matches()) {
      return Optional.empty();
    }
    return Optional.of(Duration.parse("PT" + seconds.group(1) + "S"));
  }

  @Override
  public String toString() {
    return "%s: %s (performed: %s): %s"
        .formatted(getClass().getName(), reason, performed, description);
  }

  boolean is(String other) {
    return reason.equals(other);
  }

  boolean isMarkedRetryable() {
    return isMarkedRetryable;
  }

  /** Returns a copy that tells {@link Retries} that another attempt may succeed. */
  LastmileException markedRetryable() {
    LastmileException copy = withPerformed(performed);
    copy.isMarkedRetryable = true;
    return copy;
  }

  LastmileException withHint(String hint) {
    return new LastmileException(
        reason, description + "; " + hint, performed, metadata, getCause());
  }

  LastmileException withPerformed(Performed other) {
    var copy = new LastmileException(reason, description, other, metadata, getCause());
    copy.isMarkedRetryable = isMarkedRetryable;
    return copy;
  }
}
