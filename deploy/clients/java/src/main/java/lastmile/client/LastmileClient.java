package lastmile.client;

import static com.google.protobuf.ByteString.copyFrom;

import com.google.protobuf.Message;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import lastmile.client.Results.DataKey;
import lastmile.client.Results.Decrypted;
import lastmile.client.Results.Encrypted;
import lastmile.client.Results.LogPosition;
import lastmile.client.Results.Mac;
import lastmile.client.Results.Opened;
import lastmile.client.Results.PublicKey;
import lastmile.client.Results.Sealed;
import lastmile.client.Results.Signed;
import lastmile.client.Results.SignedJwt;
import lastmile.client.Results.Verified;
import lastmile.v1.DecryptRequest;
import lastmile.v1.DecryptResponse;
import lastmile.v1.EncryptRequest;
import lastmile.v1.EncryptResponse;
import lastmile.v1.GenerateDataKeyRequest;
import lastmile.v1.GenerateDataKeyResponse;
import lastmile.v1.GetPublicKeyRequest;
import lastmile.v1.GetPublicKeyResponse;
import lastmile.v1.MacRequest;
import lastmile.v1.MacResponse;
import lastmile.v1.ReEncryptRequest;
import lastmile.v1.ReEncryptResponse;
import lastmile.v1.SignJwtRequest;
import lastmile.v1.SignJwtResponse;
import lastmile.v1.SignRequest;
import lastmile.v1.SignResponse;
import lastmile.v1.VerifyMacRequest;
import lastmile.v1.VerifyMacResponse;
import lastmile.v1.VerifyRequest;
import lastmile.v1.VerifyResponse;

/**
 * A workload's connection to a Lastmile broker. It is thread-safe, so share one. A call blocks,
 * retries transient failures until its deadline, and fails with {@link LastmileException}.
 * Interrupting the thread cancels it.
 *
 * <pre>{@code
 * try (var lastmile = LastmileClient.connect("payments")) {
 *   byte[] signature = lastmile.sign("payments/jwt", message).signature();
 * }
 * }</pre>
 */
public final class LastmileClient implements AutoCloseable {
  private final Transport transport;
  private final Sealer sealer;

  LastmileClient(Transport transport, Sealer sealer) {
    this.transport = transport;
    this.sealer = sealer;
  }

  /** Starts a client with a profile given in code, a default deadline or other settings. */
  public static ClientBuilder builder() {
    return new ClientBuilder();
  }

  /**
   * Reads a client profile in the default instance directory: LASTMILE_INSTANCE, else {@code
   * ./.lastmile}, or {@code /etc/lastmile} if only that exists. The first call dials.
   */
  public static LastmileClient connect(String profile) {
    return connect(profile, Profile.defaultInstance());
  }

  /** Reads {@code client/PROFILE.json} in the given instance directory. The first call dials. */
  public static LastmileClient connect(String profile, Path instance) {
    return builder().profile(profile).instance(instance).connect();
  }

  /** Signs a message of up to 1 MiB, which the broker hashes. */
  public Signed sign(String key, byte[] message, Option... options) {
    return sign(SignRequest.newBuilder().setKey(key).setMessage(copyFrom(message)), options);
  }

  private Signed sign(SignRequest.Builder request, Option... options) {
    var result = transport.call(request, SignResponse.class, options);
    return new Signed(
        result.getSignature().toByteArray(), result.getVersion(), position(result.getLog()));
  }

  /** Signs a message's digest under the algorithm's hash function. */
  public Signed signDigest(String key, byte[] digest, Option... options) {
    return sign(SignRequest.newBuilder().setKey(key).setDigest(copyFrom(digest)), options);
  }

  /**
   * Verifies a message's signature. One that is not valid is the error VERIFICATION_FAILED. If
   * older key versions were left untried, the error is VERIFICATION_INCOMPLETE.
   */
  public Verified verify(String key, byte[] message, byte[] signature, Option... options) {
    return verify(
        VerifyRequest.newBuilder().setKey(key).setMessage(copyFrom(message)), signature, options);
  }

  private Verified verify(VerifyRequest.Builder request, byte[] signature, Option... options) {
    request.setSignature(copyFrom(signature));
    var result = transport.call(request, VerifyResponse.class, options);
    return new Verified(result.getValid(), result.getVersion(), result.getVersionsUntried());
  }

  /** Like {@link #verify}, for a message's digest. */
  public Verified verifyDigest(String key, byte[] digest, byte[] signature, Option... options) {
    return verify(
        VerifyRequest.newBuilder().setKey(key).setDigest(copyFrom(digest)), signature, options);
  }

  /**
   * Signs a JSON object as a JWT. The broker sets the header, {@code iat}, {@code exp} and {@code
   * jti}. To set those claims yourself, call {@link #signJwtPayload}.
   */
  public SignedJwt signJwt(String key, String claimsJson, Duration lifetime, Option... options) {
    long seconds = lifetime.toSeconds();
    if (seconds < 1 || seconds > Integer.MAX_VALUE) {
      throw LastmileException.invalid("a JWT's lifetime must be between 1 second and 366 days");
    }
    var request =
        SignJwtRequest.newBuilder().setKey(key).setClaims(Unicode.toUtf8(claimsJson, "claimsJson"));
    return signJwt(request.setLifetimeSeconds((int) seconds), options);
  }

  private SignedJwt signJwt(SignJwtRequest.Builder request, Option... options) {
    var result = transport.call(request, SignJwtResponse.class, options);
    return new SignedJwt(result.getJwt(), result.getVersion(), position(result.getLog()));
  }

  /**
   * Signs a finished JWT payload byte for byte. It must have {@code exp}, and the rule must set
   * {@code jwt.finishedPayload}.
   */
  public SignedJwt signJwtPayload(String key, String payloadJson, Option... options) {
    return signJwt(
        SignJwtRequest.newBuilder()
            .setKey(key)
            .setPayload(Unicode.toUtf8(payloadJson, "payloadJson")),
        options);
  }

  /**
   * Encrypts a value of any size locally, under a data key. Every Lastmile client opens the
   * envelope. The rule must allow {@code generate-data-key}.
   */
  public Sealed seal(String key, byte[] plaintext, Option... options) {
    return sealer.start(key, options).seal(plaintext);
  }

  /**
   * Decrypts an envelope or a result of {@link #encrypt}. The associated data and the encryption
   * context must match. The rule must allow {@code decrypt}.
   */
  public Opened open(String key, byte[] ciphertext, Option... options) {
    return sealer.start(key, options).open(copyFrom(ciphertext));
  }

  /**
   * Moves an input of {@link #open} to the key's active version. An envelope's data is neither
   * decrypted nor checked. The rule must allow {@code re-encrypt}. If a thief may know the data
   * key, the call fails with KEY_UNUSABLE: call {@link #open}, then {@link #seal}.
   */
  public Sealed rewrap(String key, byte[] ciphertext, Option... options) {
    return sealer.start(key, options).rewrap(copyFrom(ciphertext));
  }

  /** Encrypts up to 64 KiB in the HSM. For more, see {@link #seal}. */
  public Encrypted encrypt(String key, byte[] plaintext, Option... options) {
    var request = EncryptRequest.newBuilder().setKey(key).setPlaintext(copyFrom(plaintext));
    var result = transport.call(request, EncryptResponse.class, options);
    return new Encrypted(
        result.getCiphertext().toByteArray(), result.getVersion(), position(result.getLog()));
  }

  /** Decrypts a ciphertext or a wrapped data key. Every mismatch is CIPHERTEXT_REJECTED. */
  public Decrypted decrypt(String key, byte[] ciphertext, Option... options) {
    var request = DecryptRequest.newBuilder().setKey(key).setCiphertext(copyFrom(ciphertext));
    var result =
        Formats.hintingAt(
            "open",
            request.getCiphertext(),
            () -> transport.call(request, DecryptResponse.class, options));
    return new Decrypted(
        result.getPlaintext().toByteArray(), result.getVersion(), position(result.getLog()));
  }

  /** Re-encrypts a ciphertext under the active version. The plaintext never leaves the broker. */
  public Encrypted reEncrypt(String key, byte[] ciphertext, Option... options) {
    var request = ReEncryptRequest.newBuilder().setKey(key).setCiphertext(copyFrom(ciphertext));
    var result =
        Formats.hintingAt(
            "rewrap",
            request.getCiphertext(),
            () -> transport.call(request, ReEncryptResponse.class, options));
    return new Encrypted(
        result.getCiphertext().toByteArray(), result.getVersion(), position(result.getLog()));
  }

  /**
   * Generates a data key of 16, 24, 32, 48 or 64 bytes. Each retry gets a new one, and is charged.
   */
  public DataKey generateDataKey(String key, int length, Option... options) {
    var request = GenerateDataKeyRequest.newBuilder().setKey(key).setLength(length);
    var result = transport.call(request, GenerateDataKeyResponse.class, options);
    return new DataKey(
        result.getPlaintext().toByteArray(),
        result.getWrapped().toByteArray(),
        result.getVersion(),
        position(result.getLog()));
  }

  /** Computes an HMAC. */
  public Mac mac(String key, byte[] message, Option... options) {
    var request = MacRequest.newBuilder().setKey(key).setMessage(copyFrom(message));
    var result = transport.call(request, MacResponse.class, options);
    return new Mac(result.getMac().toByteArray(), result.getVersion(), position(result.getLog()));
  }

  /** Verifies an HMAC, with the errors of {@link #verify}. */
  public Verified verifyMac(String key, byte[] message, byte[] mac, Option... options) {
    var request = VerifyMacRequest.newBuilder().setKey(key).setMessage(copyFrom(message));
    request.setMac(copyFrom(mac));
    var result = transport.call(request, VerifyMacResponse.class, options);
    return new Verified(result.getValid(), result.getVersion(), result.getVersionsUntried());
  }

  /**
   * Returns a key's public key. A rotation then waits until this workload has read the next one,
   * unless it passes {@link Option#withNext} or {@link Option#passive}. A verifier needs {@link
   * #getKeySet} instead. A version with a key pair on each token needs {@link Option#all}.
   */
  public PublicKey getPublicKey(String key, Option... options) {
    var request = GetPublicKeyRequest.newBuilder().setKey(key);
    var result = transport.call(request, GetPublicKeyResponse.class, options);
    boolean wantsEveryKey = Arrays.asList(options).contains(Option.all());
    if (result.getOtherJwksCount() > 0 && !wantsEveryKey) {
      throw LastmileException.invalid(
          "%s@%s has %s key pairs, one on each token, so one public key verifies only some of its"
                  .formatted(key, result.getVersion(), 1 + result.getOtherJwksCount())
              + " signatures: use `getKeySet`, or pass `Option.all()`");
    }
    return new PublicKey(
        result.getPem(),
        result.getJwk(),
        result.getKid(),
        result.getVersion(),
        List.copyOf(result.getAlgorithmsList()),
        List.copyOf(result.getOtherJwksList()),
        result.getNextVersion(),
        List.copyOf(result.getNextJwksList()));
  }

  /**
   * Returns a JWK Set document (RFC 7517) with every version that a verifier should accept: the
   * previous ones, the current one and the next one.
   */
  public String getKeySet(String key, Option... options) {
    var request =
        GetPublicKeyRequest.newBuilder().setKey(key).setWithPrevious(true).setWithNext(true);
    String keySet = transport.call(request, GetPublicKeyResponse.class, options).getKeySet();
    if (keySet.isEmpty()) {
      throw LastmileException.unsent(Reasons.PROTOCOL_MISMATCH, "the broker returned no key set");
    }
    return keySet;
  }

  /**
   * Calls the unary {@code KeyUse} method that takes this request, with the client's identity,
   * retries and errors. The messages are in the package {@code lastmile.v1}.
   *
   * <pre>{@code
   * var keys = lastmile.call(ListKeysRequest.getDefaultInstance(), ListKeysResponse.class);
   * }</pre>
   */
  public <R extends Message> R call(Message request, Class<R> responseType, Option... options) {
    return transport.call(request.toBuilder(), responseType, options);
  }

  /** Returns at once. Requests in flight finish, and new ones fail with CLIENT_CLOSED. */
  @Override
  public void close() {
    transport.close();
    sealer.close();
  }

  private static LogPosition position(lastmile.v1.LogPosition log) {
    return new LogPosition(log.getOrigin(), log.getLeafIndex());
  }
}
