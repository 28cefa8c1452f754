package lastmile.client;

import com.google.protobuf.ByteString;
import java.nio.ByteBuffer;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.security.SecureRandom;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import javax.crypto.KDF;
import javax.crypto.SecretKey;
import javax.crypto.spec.HKDFParameterSpec;
import javax.crypto.spec.SecretKeySpec;
import lastmile.client.LastmileException.Performed;

/**
 * An envelope, as docs/reference/ciphertext-formats.md specifies it. The salt and the commitment
 * are empty before version 3.
 */
record Envelope(
    int version, ByteString wrapped, ByteString salt, ByteString commitment, ByteString frames) {
  static final int DATA_KEY_BYTES = 32;

  private static final int NEWEST_VERSION = 4;
  private static final int SALT_BYTES = 32;
  private static final int FRAME_KEY_BYTES = 32;
  private static final int COMMITMENT_BYTES = 32;
  private static final int MAX_WRAPPED_BYTES = 65_536;
  private static final SecureRandom RANDOM = new SecureRandom();

  private record DerivedKeys(SecretKey frameKey, byte[] commitment) {}

  static Envelope parse(ByteString bytes) {
    int version = versionOf(bytes);
    ByteBuffer rest = bytes.substring(magic(version).size()).asReadOnlyByteBuffer();
    int wrappedBytes = take(rest, Integer.BYTES).asReadOnlyByteBuffer().getInt();
    if (wrappedBytes < 1 || wrappedBytes > MAX_WRAPPED_BYTES) {
      throw malformed("the envelope's header is damaged");
    }
    ByteString wrapped = take(rest, wrappedBytes);
    ByteString salt = take(rest, isSalted(version) ? SALT_BYTES : 0);
    ByteString commitment = take(rest, isSalted(version) ? COMMITMENT_BYTES : 0);
    return new Envelope(
        version, wrapped, salt, commitment, bytes.substring(bytes.size() - rest.remaining()));
  }

  /** Writes version 3 or 4, and wipes the data key. */
  static byte[] seal(
      int version,
      byte[] dataKey,
      ByteString wrapped,
      ByteString associatedData,
      byte[] plaintext) {
    byte[] random = new byte[SALT_BYTES];
    RANDOM.nextBytes(random);
    ByteString salt = ByteString.copyFrom(random);
    try {
      DerivedKeys keys = derive(version, dataKey, salt, associatedData);
      var empty =
          new Envelope(
              version, wrapped, salt, ByteString.copyFrom(keys.commitment()), ByteString.EMPTY);
      return empty.cipher(keys).seal(empty.toByteArray(), plaintext);
    } catch (GeneralSecurityException failure) {
      throw unsupported(failure);
    } finally {
      Arrays.fill(dataKey, (byte) 0);
    }
  }

  /**
   * Returns the associated data that keeps a wrapped key apart from the key's other ciphertexts.
   */
  static ByteString wrappingData(int version, ByteString associatedData) {
    return switch (version) {
      case 3 -> ByteString.EMPTY;
      case 4 -> label(version);
      default -> label(version).concat(associatedData);
    };
  }

  /** True if some version wraps its data key with this associated data. */
  static boolean isWrappingData(ByteString data) {
    return data.isEmpty()
        || IntStream.of(1, 2, 4).anyMatch(version -> data.startsWith(label(version)));
  }

  static boolean isAesV3(int version, ByteString wrapped) {
    return version == 3 && !Formats.isRsa(wrapped);
  }

  /** After one unwrap, guesses at the associated data could be tested without the broker. */
  static boolean evadesGuessLimit(int version, ByteString wrapped) {
    return isSalted(version) && Formats.isGuessLimited(wrapped);
  }

  /** Returns the plaintext only if all of it is authentic. Wipes the data key. */
  byte[] open(byte[] dataKey, ByteString associatedData) {
    try {
      if (dataKey.length != DATA_KEY_BYTES) {
        throw LastmileException.withheld(
            Reasons.CIPHERTEXT_REJECTED, "the envelope's data key is not 32 bytes long");
      }
      DerivedKeys keys = derive(version, dataKey, salt, associatedData);
      if (!MessageDigest.isEqual(keys.commitment(), commitment.toByteArray())) {
        throw LastmileException.withheld(
            Reasons.CIPHERTEXT_REJECTED,
            "the associated data is wrong, or the envelope's header is damaged");
      }
      return cipher(keys).open(frames.toByteArray());
    } catch (GeneralSecurityException failure) {
      throw unsupported(failure);
    } finally {
      Arrays.fill(dataKey, (byte) 0);
    }
  }

  Envelope withWrapped(ByteString other) {
    return new Envelope(version, other, salt, commitment, frames);
  }

  byte[] toByteArray() {
    return header().concat(frames).toByteArray();
  }

  private ByteString header() {
    var length =
        ByteString.copyFrom(ByteBuffer.allocate(Integer.BYTES).putInt(wrapped.size()).array());
    return ByteString.copyFrom(List.of(magic(version), length, wrapped, salt, commitment));
  }

  private Frames cipher(DerivedKeys keys) throws GeneralSecurityException {
    return new Frames(keys.frameKey(), sha256(version == 1 ? header() : magic(version)));
  }

  private static DerivedKeys derive(
      int version, byte[] dataKey, ByteString salt, ByteString associatedData)
      throws GeneralSecurityException {
    if (!isSalted(version)) {
      return new DerivedKeys(new SecretKeySpec(dataKey, "AES"), new byte[0]);
    }
    byte[] info = magic(version).concat(ByteString.copyFrom(sha256(associatedData))).toByteArray();
    var extract = HKDFParameterSpec.ofExtract().addIKM(dataKey).addSalt(salt.toByteArray());
    var expand = extract.thenExpand(info, FRAME_KEY_BYTES + COMMITMENT_BYTES);
    byte[] derived = KDF.getInstance("HKDF-SHA256").deriveData(expand);
    SecretKey frameKey = new SecretKeySpec(derived, 0, FRAME_KEY_BYTES, "AES");
    byte[] commitment = Arrays.copyOfRange(derived, FRAME_KEY_BYTES, derived.length);
    Arrays.fill(derived, (byte) 0);
    return new DerivedKeys(frameKey, commitment);
  }

  private static byte[] sha256(ByteString bytes) throws GeneralSecurityException {
    return MessageDigest.getInstance("SHA-256").digest(bytes.toByteArray());
  }

  private static int versionOf(ByteString bytes) {
    for (int version = NEWEST_VERSION; version >= 1; version--) {
      if (bytes.startsWith(magic(version))) {
        return version;
      }
    }
    throw malformed("the envelope's version is unknown: it is damaged, or needs a newer library");
  }

  private static ByteString take(ByteBuffer source, int size) {
    if (source.remaining() < size) {
      throw malformed("the envelope ends within its header");
    }
    return ByteString.copyFrom(source, size);
  }

  static boolean isSalted(int version) {
    return version >= 3;
  }

  private static ByteString magic(int version) {
    return ByteString.copyFromUtf8(Formats.ENVELOPE_PREFIX + version + "\n");
  }

  private static ByteString label(int version) {
    return ByteString.copyFromUtf8(Formats.ENVELOPE_PREFIX + version + "\0");
  }

  private static LastmileException malformed(String message) {
    return LastmileException.unsent(Reasons.CIPHERTEXT_REJECTED, message);
  }

  private static LastmileException unsupported(GeneralSecurityException cause) {
    return new LastmileException(
        Reasons.INTERNAL,
        "this JVM cannot run AES-256-GCM or HMAC-SHA-256",
        Performed.YES,
        Map.of(),
        cause);
  }
}
