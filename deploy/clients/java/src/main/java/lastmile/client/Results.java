package lastmile.client;

import java.util.List;

/**
 * The results of {@link LastmileClient}'s calls. Each {@code version} is the key version that was
 * used. The caller owns the arrays, and no string form shows a secret.
 */
public final class Results {
  private Results() {}

  /** The position of a key use in the audit log. */
  public record LogPosition(String origin, long leafIndex) {}

  /** A signature. */
  public record Signed(byte[] signature, int version, LogPosition log) {}

  /** A valid signature or MAC. Any other verdict is a {@link LastmileException}. */
  public record Verified(boolean valid, int version, boolean versionsUntried) {}

  /** A JWT in compact serialization. */
  public record SignedJwt(String jwt, int version, LogPosition log) {
    @Override
    public String toString() {
      return "SignedJwt[version=" + version + ", log=" + log + "]";
    }
  }

  /** A ciphertext, which identifies its key version. */
  public record Encrypted(byte[] ciphertext, int version, LogPosition log) {}

  /** A plaintext. */
  public record Decrypted(byte[] plaintext, int version, LogPosition log) {}

  /** An envelope. {@code version} wraps its data key. */
  public record Sealed(byte[] ciphertext, int version) {}

  /** The plaintext of an envelope. */
  public record Opened(byte[] plaintext, int version) {}

  /** An HMAC. */
  public record Mac(byte[] mac, int version, LogPosition log) {}

  /** A data key: in plaintext for immediate use, and wrapped for storage. */
  public record DataKey(byte[] plaintext, byte[] wrapped, int version, LogPosition log) {}

  /**
   * A public key. With {@link Option#all}, {@code pem} and {@code otherJwks} also have the other
   * tokens' keys. {@code nextJwks} are the keys of {@code nextVersion}, which is 0 unless one is in
   * pre-activation.
   */
  public record PublicKey(
      String pem,
      String jwk,
      String kid,
      int version,
      List<String> algorithms,
      List<String> otherJwks,
      int nextVersion,
      List<String> nextJwks) {}
}
