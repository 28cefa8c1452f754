package lastmile.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.Message;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import lastmile.v1.RequestContext;
import lastmile.v1.SignatureFormat;

/**
 * An immutable option of one call. A call refuses an option that is given twice, and one that it
 * cannot honour, such as associated data for a signature.
 */
public final class Option {
  /** Any call accepts these, because it loses nothing if its request lacks the field. */
  private static final Set<String> GENERAL = Set.of("context", "request_id", "wait_for_approval");

  final String name;
  final Object value;
  private final String field;

  private Option(String name, String field, Object value) {
    this.name = name;
    this.field = field;
    this.value = Objects.requireNonNull(value, name);
  }

  /** Limits the whole call, including retries. It overrides the client's default deadline. */
  public static Option deadline(Duration timeout) {
    return new Option("deadline", "deadline", timeout);
  }

  /** Waits for approval until the deadline, instead of failing with APPROVAL_REQUIRED. */
  public static Option waitForApproval() {
    return new Option("waitForApproval", "wait_for_approval", true);
  }

  /** Sets the idempotency key of 16 to 64 bytes, to retry after a crash. The default is random. */
  public static Option requestId(byte[] id) {
    if (id.length < 16 || id.length > 64) {
      throw LastmileException.invalid("requestId must be 16 to 64 bytes");
    }
    return new Option("requestId", "request_id", ByteString.copyFrom(id));
  }

  /** Pins a key version. The default is the active one; verification also tries older ones. */
  public static Option version(int version) {
    return new Option("version", "version", version);
  }

  /** Names the JOSE algorithm. Needed if the key has several. */
  public static Option algorithm(String algorithm) {
    return new Option("algorithm", "algorithm", algorithm);
  }

  /** Encodes an ECDSA signature in DER, as {@link java.security.Signature} does, not as r||s. */
  public static Option der() {
    return new Option(
        "der", "signature_format", SignatureFormat.SIGNATURE_FORMAT_DER.getValueDescriptor());
  }

  /** Fetches a public key without becoming its consumer. Do not verify with the result. */
  public static Option passive() {
    return new Option("passive", "passive", true);
  }

  /** Declares that the caller also accepts {@code nextJwks}, so a rotation need not wait for it. */
  public static Option withNext() {
    return new Option("withNext", "with_next", true);
  }

  /** Fetches every public key of a version that has a key pair on each token. */
  public static Option all() {
    return new Option("all", "all", true);
  }

  /** Sets a JWT's {@code typ} header, such as {@code at+jwt}. */
  public static Option jwtType(String type) {
    return new Option("jwtType", "type", type);
  }

  /** Binds a ciphertext to data that is not stored in it, and that rules cannot see. */
  public static Option associatedData(byte[] data) {
    return new Option("associatedData", "associated_data", ByteString.copyFrom(data));
  }

  /**
   * Binds a ciphertext to pairs that rules see and the audit log keeps. They must not be secret.
   */
  public static Option encryptionContext(Map<String, String> pairs) {
    return new Option("encryptionContext", "encryption_context", new TreeMap<>(Map.copyOf(pairs)));
  }

  /** Names the program that uses the key, in the request context. */
  public static Option tool(String tool) {
    return new Option("tool", "context", RequestContext.newBuilder().setTool(tool).build());
  }

  /** Names the object of the operation, such as a file, in the request context. */
  public static Option artefact(String artefact) {
    return new Option(
        "artefact", "context", RequestContext.newBuilder().setArtefact(artefact).build());
  }

  /** Says why the key is used, in the request context. */
  public static Option reason(String reason) {
    return new Option("reason", "context", RequestContext.newBuilder().setReason(reason).build());
  }

  /** Refers to a change or an incident, in the request context. */
  public static Option ticket(String ticket) {
    return new Option("ticket", "context", RequestContext.newBuilder().setTicket(ticket).build());
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Option option && name.equals(option.name) && value.equals(option.value);
  }

  @Override
  public int hashCode() {
    return Objects.hash(name, value);
  }

  /** Omits bytes, because associated data can be secret. */
  @Override
  public String toString() {
    String shown =
        value instanceof ByteString bytes ? bytes.size() + " bytes" : value.toString().strip();
    return name + "(" + shown + ")";
  }

  void applyTo(Message.Builder request) {
    FieldDescriptor target = request.getDescriptorForType().findFieldByName(field);
    if (target == null && GENERAL.contains(field)) {
      return;
    }
    if (target == null) {
      throw LastmileException.invalid(
          "a " + request.getDescriptorForType().getName() + " has no option " + name);
    }
    if (value instanceof Map<?, ?> pairs) {
      pairs.forEach((key, text) ->
          request.addRepeatedField(target, entry(request.newBuilderForField(target), key, text)));
    } else if (value instanceof RequestContext part) {
      request.setField(
          target, part.toBuilder().mergeFrom((Message) request.getField(target)).build());
    } else {
      request.setField(target, value);
    }
  }

  private static Message entry(Message.Builder entry, Object key, Object text) {
    entry.setField(entry.getDescriptorForType().findFieldByName("key"), key);
    entry.setField(entry.getDescriptorForType().findFieldByName("value"), text);
    return entry.build();
  }
}
