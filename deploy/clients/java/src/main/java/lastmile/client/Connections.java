package lastmile.client;

import static java.util.concurrent.TimeUnit.SECONDS;

import io.grpc.Deadline;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import lastmile.client.Connection.Phase;
import lastmile.client.LastmileException.Performed;

/**
 * Keeps one connection at a time, and replaces it to fail over or after the broker has ended it.
 */
final class Connections {
  /** Errors that may affect only one broker, so another is worth trying. */
  private static final Set<String> FAILOVER_REASONS =
      Set.of(Reasons.AUDIT_UNAVAILABLE, Reasons.TOKEN_UNREACHABLE);

  private static final long MAX_CONNECT_SECONDS = 8;

  private final Profile profile;
  private final Identity identity;
  private final long minConnectSeconds;
  private long connectSeconds;
  private int targetIndex;
  private Connection connection;
  private boolean isClosed;
  private Deadline nextFailover = Deadline.after(0, SECONDS);

  Connections(Profile profile, Identity identity) {
    this.profile = profile;
    this.identity = identity;
    // A random start spreads clients over the targets.
    targetIndex = ThreadLocalRandom.current().nextInt(profile.targets.size());
    minConnectSeconds = profile.targets.size() > 1 ? 1 : 4;
    connectSeconds = minConnectSeconds;
  }

  /** Returns the connection for the next attempt. It may still be connecting. */
  synchronized Connection current() {
    if (isClosed) {
      throw LastmileException.unsent(Reasons.CLIENT_CLOSED, "the client was closed");
    }
    if (connection == null) {
      return open();
    }
    Phase phase = connection.phase();
    if (phase == Phase.CONNECTING) {
      return connection;
    }
    if (phase == Phase.READY) {
      connectSeconds = minConnectSeconds;
      return connection;
    }
    if (phase == Phase.TIMED_OUT) {
      connectSeconds = Math.min(2 * connectSeconds, MAX_CONNECT_SECONDS);
    }
    if (phase != Phase.ENDED) {
      targetIndex = (targetIndex + 1) % profile.targets.size();
    }
    return open();
  }

  /** Ends a connection if the error speaks against it. Returns the error to throw. */
  synchronized LastmileException recover(Connection used, LastmileException error) {
    if (suggestsFailover(error) && nextFailover.isExpired()) {
      // Every broker may return the same error, so limit the rate of new connections.
      nextFailover = Deadline.after(1, SECONDS);
      used.end(Phase.ABANDONED);
    }
    boolean concernsSvid =
        error.reason().startsWith("SVID_") || error.is(Reasons.CREDENTIAL_FROZEN);
    if (concernsSvid && isRenewed(used)) {
      used.end(Phase.ENDED);
      return error.markedRetryable();
    }
    return error;
  }

  synchronized void close() {
    isClosed = true;
    if (connection != null) {
      connection.end(Phase.ENDED);
    }
  }

  private Connection open() {
    Connection previous = connection;
    if (previous != null) {
      previous.end(Phase.ENDED);
    }
    String target = profile.targets.get(targetIndex);
    connection = new Connection(profile, identity, target, connectSeconds, previous);
    return connection;
  }

  private boolean suggestsFailover(LastmileException error) {
    // Even a single target is redialled on these two. It may be a load balancer, or a NAT may have
    // forgotten the connection.
    if (error.is(Reasons.STATE_UNAVAILABLE)) {
      return true;
    }
    if (error.is(Reasons.DEADLINE_EXCEEDED)) {
      return error.performed() == Performed.UNKNOWN;
    }
    return profile.targets.size() > 1 && FAILOVER_REASONS.contains(error.reason());
  }

  private boolean isRenewed(Connection used) {
    return !identity.svid().get().chain().equals(used.svid.chain());
  }
}
