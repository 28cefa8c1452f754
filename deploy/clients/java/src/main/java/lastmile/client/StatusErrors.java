package lastmile.client;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.Message;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RequestInfo;
import com.google.rpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import java.io.IOException;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import lastmile.client.LastmileException.Performed;

/** Converts the gRPC status of a request that may have reached the broker. */
final class StatusErrors {
  private static final Map<String, Performed> PERFORMED =
      Map.of("no", Performed.NO, "yes", Performed.YES);

  private StatusErrors() {}

  static LastmileException of(StatusRuntimeException failure) {
    try {
      Status status = StatusProto.fromStatusAndTrailers(failure.getStatus(), failure.getTrailers());
      Optional<ErrorInfo> info = detail(status, ErrorInfo.class);
      if (info.isEmpty() || !info.get().getDomain().equals("lastmile")) {
        return withoutDetails(failure);
      }
      return refusal(status, info.get());
    } catch (InvalidProtocolBufferException | IllegalArgumentException malformed) {
      return unknown(Reasons.INTERNAL, "the details of the broker's error cannot be read", failure);
    }
  }

  private static LastmileException refusal(Status status, ErrorInfo info)
      throws InvalidProtocolBufferException {
    Map<String, String> metadata = new HashMap<>(info.getMetadataMap());
    metadata.remove("performed");
    detail(status, RequestInfo.class)
        .ifPresent(entry -> metadata.put("entry", entry.getRequestId()));
    String message = status.getMessage();
    if (info.getReason().equals(Reasons.POLICY_DENIED) && metadata.containsKey("needs")) {
      message +=
          "; this library cannot supply " + metadata.get("needs") + ", but lastmile-agent can";
    }
    Performed performed =
        PERFORMED.getOrDefault(info.getMetadataOrDefault("performed", ""), Performed.UNKNOWN);
    return new LastmileException(info.getReason(), message, performed, metadata, null);
  }

  private static <T extends Message> Optional<T> detail(Status status, Class<T> type)
      throws InvalidProtocolBufferException {
    for (Any detail : status.getDetailsList()) {
      if (detail.is(type)) {
        return Optional.of(detail.unpack(type));
      }
    }
    return Optional.empty();
  }

  /** Converts a status that gRPC generated itself. The broker's own errors always have details. */
  private static LastmileException withoutDetails(StatusRuntimeException failure) {
    if (Thread.currentThread().isInterrupted()) {
      return unknown(Reasons.CANCELLED, "the calling thread was interrupted", failure);
    }
    // gRPC reports some closed sockets as UNKNOWN.
    boolean isBroken = failure.getCause() instanceof IOException;
    return switch (isBroken ? io.grpc.Status.Code.UNAVAILABLE : failure.getStatus().getCode()) {
      // A gateway that stops resets its streams, which gRPC reports as CANCELLED.
      case UNAVAILABLE, CANCELLED ->
          unknown(Reasons.CONNECTION_LOST, "the connection to the broker broke", failure);
      case DEADLINE_EXCEEDED ->
          unknown(Reasons.DEADLINE_EXCEEDED, "no answer before the deadline", failure);
      case UNIMPLEMENTED ->
          LastmileException.unsent(
              Reasons.PROTOCOL_MISMATCH, "the broker does not know this method", failure);
      default -> unknown(Reasons.INTERNAL, failure.getMessage(), failure);
    };
  }

  private static LastmileException unknown(String reason, String message, Throwable cause) {
    return new LastmileException(reason, message, Performed.UNKNOWN, Map.of(), cause);
  }
}
