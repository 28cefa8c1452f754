package lastmile.client;

import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.ClientStreamTracer;
import io.grpc.ConnectivityState;
import io.grpc.Deadline;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;

/** One gRPC channel to one target, with one client certificate and that broker's credential. */
final class Connection {
  private static final Metadata.Key<String> CREDENTIAL =
      Metadata.Key.of("lastmile-credential", Metadata.ASCII_STRING_MARSHALLER);

  /** The first two phases accept calls, and the others are final. Only ENDED keeps the target. */
  enum Phase {
    CONNECTING,
    READY,
    FAILED,
    TIMED_OUT,
    ABANDONED,
    ENDED
  }

  final Svid svid;
  final ManagedChannel channel;
  private final String target;
  private final BrokerTrust trust;
  private final Deadline connectBy;
  private final boolean followsRefusal;

  /** Null if the certificate alone identifies the workload. */
  private final Attester attester;

  private Phase phase = Phase.CONNECTING;

  /** Reloads the certificate. {@code previous} is the connection that this replaces, or null. */
  Connection(
      Profile profile, Identity identity, String target, long connectSeconds, Connection previous) {
    this.target = target;
    svid = identity.svid().get();
    trust = new BrokerTrust(profile.brokerId, identity.roots());
    followsRefusal = previous != null && previous.wasRefused();
    channel =
        NettyChannelBuilder.forTarget("dns:///" + target)
            .sslContext(ClientTls.context(svid, trust))
            .proxyDetector(address -> null)
            // A retry policy from a DNS record could repeat key uses unnoticed.
            .disableServiceConfigLookUp()
            .keepAliveTime(10, SECONDS)
            .keepAliveTimeout(5, SECONDS)
            .keepAliveWithoutCalls(true)
            .userAgent("lastmile-client-java")
            .build();
    connectBy = Deadline.after(connectSeconds, SECONDS);
    // The handshake may fail after every caller has given up.
    CompletableFuture.delayedExecutor(connectSeconds, SECONDS).execute(this::shutDownIfFailed);
    if (profile.tokens.isEmpty()) {
      attester = null;
      return;
    }
    attester = new Attester(() -> Attestation.exchange(this, profile.tokens));
    if (previous != null && previous.target.equals(target)) {
      attester.inheritFrom(previous.attester);
    }
  }

  /** Returns the current phase. The first call starts connecting. */
  synchronized Phase phase() {
    ConnectivityState state = channel.getState(phase == Phase.CONNECTING);
    if (phase == Phase.READY && state != ConnectivityState.READY) {
      end(Phase.ENDED);
    }
    if (phase != Phase.CONNECTING) {
      return phase;
    }
    if (state == ConnectivityState.READY) {
      phase = Phase.READY;
    } else if (state == ConnectivityState.TRANSIENT_FAILURE) {
      // The channel stays open for one call, which returns the cause.
      phase = Phase.FAILED;
    } else if (connectBy.isExpired()) {
      end(Phase.TIMED_OUT);
    }
    return phase;
  }

  /** Closes the channel once its calls in flight have finished. */
  synchronized void end(Phase last) {
    if (phase == Phase.CONNECTING || phase == Phase.READY) {
      phase = last;
    }
    channel.shutdown();
  }

  /** Makes one attempt of a call, after connecting and attesting if necessary. */
  <Q, R> R send(MethodDescriptor<Q, R> method, Q request, Deadline deadline) {
    try {
      return connectAndCall(method, request, deadline);
    } catch (LastmileException error) {
      shutDownIfFailed();
      throw error;
    }
  }

  /** An open channel would redial in the background for ever. */
  private void shutDownIfFailed() {
    if (phase() == Phase.FAILED) {
      channel.shutdown();
    }
  }

  private <Q, R> R connectAndCall(MethodDescriptor<Q, R> method, Q request, Deadline deadline) {
    awaitHandshake(deadline);
    if (phase() == Phase.TIMED_OUT) {
      throw LastmileException.unsent(
          Reasons.BROKER_UNREACHABLE, "no broker answers at " + target + " in time");
    }
    if (attester == null) {
      return call(method, request, deadline);
    }
    String credential = attester.credential(deadline);
    Metadata headers = new Metadata();
    headers.put(CREDENTIAL, credential);
    Channel attested =
        ClientInterceptors.intercept(channel, MetadataUtils.newAttachHeadersInterceptor(headers));
    try {
      return call(attested, method, request, deadline);
    } catch (LastmileException error) {
      throw attester.recover(credential, error);
    }
  }

  /** Sends a request without a credential. */
  <Q, R> R call(MethodDescriptor<Q, R> method, Q request, Deadline deadline) {
    return call(channel, method, request, deadline);
  }

  private <Q, R> R call(
      Channel through, MethodDescriptor<Q, R> method, Q request, Deadline deadline) {
    SendDetector detector = new SendDetector();
    CallOptions options =
        CallOptions.DEFAULT.withDeadline(deadline).withStreamTracerFactory(detector);
    try {
      return ClientCalls.blockingUnaryCall(through, method, options, request);
    } catch (StatusRuntimeException failure) {
      throw detector.mayBeSent ? StatusErrors.of(failure) : whyUnsent(failure.getStatus());
    }
  }

  private void awaitHandshake(Deadline deadline) {
    ConnectivityState seen = channel.getState(false);
    while (phase() == Phase.CONNECTING) {
      if (deadline.isExpired()) {
        throw LastmileException.deadlineExceeded("connecting to " + target);
      }
      CountDownLatch changed = new CountDownLatch(1);
      channel.notifyWhenStateChanged(seen, changed::countDown);
      try {
        changed.await(deadline.minimum(connectBy).timeRemaining(NANOSECONDS), NANOSECONDS);
      } catch (InterruptedException interrupted) {
        throw LastmileException.interrupted();
      }
      seen = channel.getState(false);
    }
  }

  private LastmileException whyUnsent(Status status) {
    if (status.getCode() == Status.Code.DEADLINE_EXCEEDED) {
      return LastmileException.deadlineExceeded("connecting to " + target);
    }
    if (Thread.currentThread().isInterrupted()) {
      return LastmileException.interrupted();
    }
    if (trust.rejection() != null) {
      return LastmileException.unsent(
          Reasons.BROKER_UNTRUSTED, "refused to connect to " + target + ": " + trust.rejection());
    }
    // A broker that exits during the handshake looks like a refusal, but only a refusal repeats.
    if (wasRefused() && followsRefusal) {
      return ClientTls.explainRefusal(target, svid, trust);
    }
    Throwable cause = status.getCause();
    String why = Objects.toString(cause, status.getDescription());
    return LastmileException.unsent(
        Reasons.BROKER_UNREACHABLE, "no broker answers at " + target + ": " + why, cause);
  }

  /**
   * In TLS 1.3, a server rejects the client's certificate after the client's handshake has ended.
   */
  private boolean wasRefused() {
    return phase() == Phase.FAILED && trust.hasAccepted();
  }

  /** Notices when a call gets a stream on a ready connection. No byte of it is sent before that. */
  private static final class SendDetector extends ClientStreamTracer.Factory {
    private volatile boolean mayBeSent;

    @Override
    public ClientStreamTracer newClientStreamTracer(
        ClientStreamTracer.StreamInfo info, Metadata headers) {
      return new ClientStreamTracer() {
        @Override
        public void streamCreated(Attributes transport, Metadata sent) {
          mayBeSent = true;
        }
      };
    }
  }
}
