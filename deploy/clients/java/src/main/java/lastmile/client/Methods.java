package lastmile.client;

import com.google.protobuf.Descriptors;
import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.ServiceDescriptor;
import com.google.protobuf.Message;
import io.grpc.MethodDescriptor;
import io.grpc.protobuf.ProtoUtils;
import lastmile.v1.AttestRequest;
import lastmile.v1.KeyUseProto;

/**
 * Finds a service's unary methods by their messages. The library cannot use the generated service
 * stubs, because they link to the application's gRPC and not to the jar's private copy.
 */
record Methods(ServiceDescriptor service) {
  static final Methods KEY_USE =
      new Methods(KeyUseProto.getDescriptor().findServiceByName("KeyUse"));
  static final Methods ATTESTATION =
      new Methods(AttestRequest.getDescriptor().getFile().findServiceByName("Attestation"));

  <R extends Message> MethodDescriptor<Message, R> find(Message request, Class<R> responseType) {
    var method = taking(request.getDescriptorForType());
    if (method.isClientStreaming() || method.isServerStreaming()) {
      throw LastmileException.invalid(
          method.getName() + " is a stream, and `call` makes only unary calls");
    }
    R response = defaultInstance(responseType);
    if (response.getDescriptorForType() != method.getOutputType()) {
      throw LastmileException.invalid(
          "%s returns a %s, not a %s"
              .formatted(
                  method.getName(),
                  method.getOutputType().getName(),
                  responseType.getSimpleName()));
    }
    return MethodDescriptor.newBuilder(
            ProtoUtils.marshaller(request.getDefaultInstanceForType()),
            ProtoUtils.marshaller(response))
        .setType(MethodDescriptor.MethodType.UNARY)
        .setFullMethodName(service.getFullName() + "/" + method.getName())
        .build();
  }

  private Descriptors.MethodDescriptor taking(Descriptor request) {
    for (var method : service.getMethods()) {
      if (method.getInputType() == request) {
        return method;
      }
    }
    throw LastmileException.invalid(
        "no method of " + service.getName() + " takes a " + request.getName());
  }

  private static <R> R defaultInstance(Class<R> type) {
    try {
      return type.cast(type.getMethod("getDefaultInstance").invoke(null));
    } catch (ReflectiveOperationException notGenerated) {
      throw LastmileException.invalid(type.getName() + " is not a response class of lastmile.v1");
    }
  }
}
