package lastmile.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import io.grpc.Deadline;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import lastmile.client.DataKeyCache.Key;
import lastmile.client.LastmileException.Performed;
import lastmile.client.Results.Opened;
import lastmile.client.Results.Sealed;
import lastmile.v1.DecryptRequest;
import lastmile.v1.DecryptResponse;
import lastmile.v1.GenerateDataKeyRequest;
import lastmile.v1.GenerateDataKeyResponse;
import lastmile.v1.ListKeysRequest;
import lastmile.v1.ListKeysResponse;
import lastmile.v1.ReEncryptRequest;
import lastmile.v1.ReEncryptResponse;

/** Implements {@code seal}, {@code open} and {@code rewrap} with data keys from the broker. */
final class Sealer {
  private static final int AES_VERSION = 4;

  /** RSA has no associated data, so it cannot label a wrapped key as version 4 requires. */
  private static final int RSA_VERSION = 3;

  private static final int MAX_DIRECT_BYTES = 128 * 1024;
  private static final String GUESS_LIMITED =
      "a key with `maxDecryptions` cannot protect an envelope of this version";

  /**
   * What the broker decides on. Only it checks an envelope version's label, so a key that it
   * unwrapped for one version must not open another. For {@code seal}, that version is 0.
   */
  private record Scope(String key, int envelopeVersion, ByteString wrapped, Set<Option> options) {}

  private final Transport transport;
  private final boolean allowsAesV3;

  /** Null if the client has none. */
  private final DataKeyCache cache;

  /** The envelope version that suited each key when it was looked up. */
  private final Map<String, Integer> versions = new ConcurrentHashMap<>();

  Sealer(Transport transport, boolean allowsAesV3, DataKeyCache cache) {
    this.transport = transport;
    this.allowsAesV3 = allowsAesV3;
    this.cache = cache;
  }

  void close() {
    if (cache != null) {
      cache.close();
    }
  }

  Call start(String key, Option... options) {
    return new Call(key, new Options(options));
  }

  /** One call, whose requests share a deadline. */
  final class Call {
    private final String key;
    private final Options options;
    private final Deadline deadline;
    private final ByteString associatedData;

    private Call(String key, Options options) {
      this.key = key;
      this.options = options;
      deadline = transport.takeDeadline(options);
      associatedData = options.take("associatedData", ByteString.class).orElse(ByteString.EMPTY);
    }

    Sealed seal(byte[] plaintext) {
      // Checked first, because an unused data key would stay in `keys outstanding`.
      Objects.requireNonNull(plaintext, "plaintext");
      Key dataKey = cached(0, ByteString.EMPTY, this::generateNewest);
      byte[] sealed =
          Envelope.seal(
              dataKey.envelopeVersion(),
              dataKey.plaintext(),
              dataKey.wrapped(),
              associatedData,
              plaintext);
      return new Sealed(sealed, dataKey.version());
    }

    Opened open(ByteString input) {
      if (!Formats.isEnvelope(input)) {
        return openDirect(input);
      }
      Envelope envelope = accepted(Envelope.parse(input), allowsAesV3);
      int version = envelope.version();
      Key dataKey =
          Envelope.isSalted(version)
              ? cached(version, envelope.wrapped(), share -> unwrap(envelope, share))
              : unwrap(envelope, false);
      return new Opened(envelope.open(dataKey.plaintext(), associatedData), dataKey.version());
    }

    Sealed rewrap(ByteString input) {
      if (!Formats.isEnvelope(input)) {
        var result = reEncrypt(ReEncryptRequest.newBuilder(), direct(input), associatedData);
        return new Sealed(result.getCiphertext().toByteArray(), result.getVersion());
      }
      Envelope envelope = accepted(Envelope.parse(input), false);
      int version = envelope.version();
      // Its frames authenticate the wrapped key.
      if (version == 1) {
        throw rejected(
            "an envelope of version 1 cannot be rewrapped: call `open`, then `seal`", Performed.NO);
      }
      var request = ReEncryptRequest.newBuilder().setDataKey(true);
      var result =
          reEncrypt(request, envelope.wrapped(), Envelope.wrappingData(version, associatedData));
      ByteString wrapped = result.getCiphertext();
      // The result replaces the stored value, and not every broker checks the key's type.
      if (Envelope.isAesV3(version, wrapped)) {
        throw rejected(
            "the key changed from RSA to AES: replace the envelope's data key with `lastmile"
                + " re-encrypt --new-data-key`",
            Performed.YES);
      }
      if (Envelope.evadesGuessLimit(version, wrapped)) {
        throw rejected(GUESS_LIMITED, Performed.YES);
      }
      return new Sealed(envelope.withWrapped(wrapped).toByteArray(), result.getVersion());
    }

    private Key cached(int envelopeVersion, ByteString wrapped, DataKeyCache.Fetcher fetcher) {
      if (cache == null || options.has("waitForApproval")) {
        return fetcher.fetch(false);
      }
      Set<Option> decisive = new HashSet<>(options.remaining());
      decisive.removeIf(option -> option.name.equals("requestId"));
      return cache.get(new Scope(key, envelopeVersion, wrapped, decisive), deadline, fetcher);
    }

    private Key unwrap(Envelope envelope, boolean share) {
      int version = envelope.version();
      var result = decrypt(envelope.wrapped(), Envelope.wrappingData(version, associatedData));
      byte[] dataKey = result.getPlaintext().toByteArray();
      boolean isShared =
          share && result.getCacheable() && dataKey.length == Envelope.DATA_KEY_BYTES;
      return new Key(dataKey, envelope.wrapped(), version, result.getVersion(), isShared);
    }

    private Key generateNewest(boolean share) {
      int expected = Objects.requireNonNullElseGet(versions.get(key), this::lookUpVersion);
      try {
        return generateFor(expected, share);
      } catch (LastmileException error) {
        // An imported key version can have another type than the one before it.
        if (!error.is(Reasons.REQUEST_INVALID) && !error.is(Reasons.KEY_UNUSABLE)) {
          throw error;
        }
        int current = lookUpVersion();
        if (current == expected) {
          throw error;
        }
        return generateFor(current, share);
      }
    }

    /** Trying a label instead would leave a refusal in the audit log for an RSA key. */
    private int lookUpVersion() {
      var request = ListKeysRequest.newBuilder().addKeys(key);
      var response = transport.call(request, ListKeysResponse.class, new Options(), deadline);
      for (var listed : response.getKeysList()) {
        if (listed.getKey().equals(key)) {
          int version =
              listed.getAlgorithmsList().contains("RSA-OAEP-256") ? RSA_VERSION : AES_VERSION;
          versions.put(key, version);
          return version;
        }
      }
      // The request for the data key reports why the key is missing.
      return AES_VERSION;
    }

    private Key generateFor(int version, boolean share) {
      var request =
          GenerateDataKeyRequest.newBuilder().setKey(key).setLength(Envelope.DATA_KEY_BYTES);
      request.setAssociatedData(Envelope.wrappingData(version, associatedData)).setShared(share);
      var result = useKey(request, GenerateDataKeyResponse.class, "seal", "generate-data-key");
      ByteString wrapped = result.getWrapped();
      if (wrapped.isEmpty() || result.getPlaintext().size() != Envelope.DATA_KEY_BYTES) {
        throw LastmileException.withheld(
            Reasons.PROTOCOL_MISMATCH, "the response has no data key of 32 bytes");
      }
      if (Envelope.evadesGuessLimit(version, wrapped)) {
        throw LastmileException.withheld(
            Reasons.KEY_UNUSABLE,
            "an envelope would evade the key's `maxDecryptions`: call `encrypt`");
      }
      if (Envelope.isAesV3(version, wrapped)) {
        throw LastmileException.withheld(
            Reasons.KEY_UNUSABLE,
            "the key changed from RSA to AES during the call: seal the value again");
      }
      byte[] dataKey = result.getPlaintext().toByteArray();
      boolean isShared = share && result.getCacheable();
      return new Key(dataKey, wrapped, version, result.getVersion(), isShared);
    }

    private Opened openDirect(ByteString input) {
      var result = decrypt(direct(input), associatedData);
      // Whoever can write to the database could store an envelope's wrapped key as a value.
      if (result.getPlaintext().size() == Envelope.DATA_KEY_BYTES
          && Envelope.isWrappingData(associatedData)) {
        throw rejected(
            "this may be the data key of an envelope; if it is a value, call `decrypt`",
            Performed.YES);
      }
      return new Opened(result.getPlaintext().toByteArray(), result.getVersion());
    }

    private DecryptResponse decrypt(ByteString ciphertext, ByteString bound) {
      var request =
          DecryptRequest.newBuilder()
              .setKey(key)
              .setCiphertext(ciphertext)
              .setAssociatedData(bound);
      return useKey(request, DecryptResponse.class, "open", "decrypt");
    }

    private ReEncryptResponse reEncrypt(
        ReEncryptRequest.Builder request, ByteString ciphertext, ByteString bound) {
      request.setKey(key).setCiphertext(ciphertext).setAssociatedData(bound);
      return useKey(request, ReEncryptResponse.class, "rewrap", "re-encrypt");
    }

    /** Sends the request. A denial names the operation that a rule must allow for the call. */
    private <R extends Message> R useKey(
        Message.Builder request, Class<R> responseType, String call, String operation) {
      try {
        return transport.call(request, responseType, options, deadline);
      } catch (LastmileException error) {
        if (!error.is(Reasons.POLICY_DENIED)) {
          throw error;
        }
        throw error.withHint("`" + call + "` needs the operation " + operation);
      }
    }
  }

  private static Envelope accepted(Envelope envelope, boolean allowsAesV3) {
    if (Envelope.evadesGuessLimit(envelope.version(), envelope.wrapped())) {
      throw rejected(GUESS_LIMITED, Performed.NO);
    }
    if (!allowsAesV3 && Envelope.isAesV3(envelope.version(), envelope.wrapped())) {
      throw rejected(
          "this is an envelope of version 3 under an AES key, which can be forged. If you stored"
              + " such envelopes, convert them with `lastmile re-encrypt --new-data-key"
              + " --allow-aes-envelope-v3`, and read them meanwhile with `allowAesEnvelopeV3()`",
          Performed.NO);
    }
    return envelope;
  }

  /** Returns the input, unless it is clearly not a direct ciphertext. */
  private static ByteString direct(ByteString input) {
    if (Formats.isTinkEnvelope(input)) {
      throw rejected(Formats.USE_TINK, Performed.NO);
    }
    if (input.size() > MAX_DIRECT_BYTES) {
      throw rejected(
          "the input is not an envelope, and is too long for a direct ciphertext", Performed.NO);
    }
    return input;
  }

  private static LastmileException rejected(String message, Performed performed) {
    return new LastmileException(Reasons.CIPHERTEXT_REJECTED, message, performed, Map.of(), null);
  }
}
