package lastmile.client;

import com.google.protobuf.ByteString;
import java.util.function.Supplier;

/** Recognises ciphertexts by their first bytes. See docs/reference/ciphertext-formats.md. */
final class Formats {
  static final String ENVELOPE_PREFIX = "lastmile-envelope-v";
  static final String USE_TINK =
      "this is a Tink envelope: call `decrypt` of Tink's KmsEnvelopeAead over a LastmileAead";

  private static final int ALGORITHM_OFFSET = 6;
  private static final int RSA = 2;
  private static final int GUESS_LIMITED_AES = 3;
  private static final int TINK_KEY_PREFIX_BYTES = 5;

  private Formats() {}

  /** True for a direct ciphertext of a key with {@code maxDecryptions}. */
  static boolean isGuessLimited(ByteString bytes) {
    return has(bytes, 0, "LMc") && hasAlgorithm(bytes, GUESS_LIMITED_AES);
  }

  static boolean isRsa(ByteString bytes) {
    return has(bytes, 0, "LMc1") && hasAlgorithm(bytes, RSA);
  }

  static boolean isEnvelope(ByteString bytes) {
    return has(bytes, 0, ENVELOPE_PREFIX);
  }

  /** A Tink keyset can put the byte 1 and a key ID before the envelope. */
  static boolean isTinkEnvelope(ByteString bytes) {
    if (has(bytes, 0, "\1")) {
      return hasTinkHeader(bytes, TINK_KEY_PREFIX_BYTES);
    }
    return hasTinkHeader(bytes, 0);
  }

  /**
   * Runs a call for direct ciphertexts. If it rejects an envelope, the error names the right call.
   */
  static <R> R hintingAt(String envelopeCall, ByteString input, Supplier<R> directCall) {
    try {
      return directCall.get();
    } catch (LastmileException error) {
      // The broker gives the hint itself, unless the request was too large to reach it.
      if (error.is(Reasons.CIPHERTEXT_REJECTED) && error.getMessage().contains("envelope")) {
        throw error;
      }
      if (isEnvelope(input)) {
        throw error.withHint("this is a Lastmile envelope: call `" + envelopeCall + "`");
      }
      if (isTinkEnvelope(input)) {
        throw error.withHint(USE_TINK);
      }
      throw error;
    }
  }

  /** Tink writes the wrapped key's length in 4 bytes, and then the wrapped key. */
  private static boolean hasTinkHeader(ByteString bytes, int offset) {
    return has(bytes, offset, "\0\0") && has(bytes, offset + Integer.BYTES, "LMc");
  }

  private static boolean hasAlgorithm(ByteString bytes, int algorithm) {
    return bytes.size() > ALGORITHM_OFFSET && bytes.byteAt(ALGORITHM_OFFSET) == algorithm;
  }

  private static boolean has(ByteString bytes, int offset, String text) {
    return bytes.size() > offset
        && bytes.substring(offset).startsWith(ByteString.copyFromUtf8(text));
  }
}
