package lastmile.client;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import com.google.protobuf.ByteString;
import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.Message;
import com.google.protobuf.MessageOrBuilder;
import io.grpc.Deadline;
import io.grpc.MethodDescriptor;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import lastmile.client.LastmileException.Performed;
import lastmile.v1.GenerateDataKeyRequest;
import lastmile.v1.GenerateRandomRequest;
import lastmile.v1.VerifyMacResponse;

/** Makes calls: applies their options, sets the request ID, retries, and checks the response. */
final class Transport {
  /** The broker's timers overflow above 24.8 days. */
  private static final long MAX_DEADLINE_NANOS = Duration.ofDays(24).toNanos();

  private static final SecureRandom RANDOM = new SecureRandom();

  private final Connections connections;
  private final Duration defaultDeadline;

  Transport(Connections connections, Duration defaultDeadline) {
    this.connections = connections;
    this.defaultDeadline = defaultDeadline;
  }

  /** Starts the time of a call, which may make several requests. */
  Deadline takeDeadline(Options options) {
    long nanos =
        NANOSECONDS.convert(options.take("deadline", Duration.class).orElse(defaultDeadline));
    return Deadline.after(Math.min(nanos, MAX_DEADLINE_NANOS), NANOSECONDS);
  }

  <R extends Message> R call(Message.Builder request, Class<R> responseType, Option... given) {
    Options options = new Options(given);
    return call(request, responseType, options, takeDeadline(options));
  }

  <R extends Message> R call(
      Message.Builder builder, Class<R> responseType, Options options, Deadline deadline) {
    options.remaining().forEach(option -> option.applyTo(builder));
    setRequestId(builder);
    // Built once, so that every attempt sends the same request.
    Message request = builder.build();
    Unicode.requireWellFormed(request);
    var method = Methods.KEY_USE.find(request, responseType);
    boolean waitsForApproval = Boolean.TRUE.equals(field(request, "wait_for_approval"));
    Retries retries =
        new Retries(deadline, !chargesRetries(request), waitsForApproval, Thread::sleep);
    R response = retries.run(() -> attempt(method, request, deadline));
    if (field(request, "encryption_context") instanceof List<?> pairs && !pairs.isEmpty()) {
      requireContextBound(response);
    }
    requireValid(response);
    return response;
  }

  void close() {
    connections.close();
  }

  private static void setRequestId(Message.Builder request) {
    // A generated secret is handed out once, so its request has no ID to repeat.
    if (request instanceof GenerateDataKeyRequest.Builder dataKey) {
      dataKey.clearRequestId();
    } else if (request instanceof GenerateRandomRequest.Builder random) {
      random.clearRequestId();
    } else if (ByteString.EMPTY.equals(field(request, "request_id"))) {
      byte[] id = new byte[16];
      RANDOM.nextBytes(id);
      Option.requestId(id).applyTo(request);
    }
  }

  private static boolean chargesRetries(Message request) {
    return field(request, "ciphertext") instanceof ByteString ciphertext
        && Formats.isGuessLimited(ciphertext);
  }

  /** Returns null if the message's type has no such field. */
  private static Object field(MessageOrBuilder message, String name) {
    FieldDescriptor field = message.getDescriptorForType().findFieldByName(name);
    return field == null ? null : message.getField(field);
  }

  private <Q, R> R attempt(MethodDescriptor<Q, R> method, Q request, Deadline deadline) {
    Connection connection = connections.current();
    try {
      return connection.send(method, request, deadline);
    } catch (LastmileException error) {
      throw connections.recover(connection, error);
    }
  }

  /** Throws if the response says that a signature or a MAC is not valid. */
  private static void requireValid(Message response) {
    if (!Boolean.FALSE.equals(field(response, "valid"))) {
      return;
    }
    String subject = response instanceof VerifyMacResponse ? "MAC" : "signature";
    var metadata = Map.of("version", String.valueOf(field(response, "version")));
    if (Boolean.TRUE.equals(field(response, "versions_untried"))) {
      String message =
          "no key version that the broker tried matches the %s, but it left others untried: pass"
              + " `Option.version`";
      throw new LastmileException(
          Reasons.VERIFICATION_INCOMPLETE,
          message.formatted(subject),
          Performed.YES,
          metadata,
          null);
    }
    throw new LastmileException(
        Reasons.VERIFICATION_FAILED,
        "the " + subject + " is not valid",
        Performed.YES,
        metadata,
        null);
  }

  /** A result that is not bound to the requested encryption context must not be used. */
  private static void requireContextBound(Message response) {
    if (!Boolean.TRUE.equals(field(response, "encryption_context_bound"))) {
      throw LastmileException.withheld(
          Reasons.PROTOCOL_MISMATCH, "the broker ignored the encryption context");
    }
  }
}
