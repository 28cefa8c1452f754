package lastmile.driver;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.crypto.tink.Aead;
import com.google.crypto.tink.aead.AeadConfig;
import com.google.crypto.tink.aead.KmsEnvelopeAead;
import com.google.crypto.tink.aead.PredefinedAeadParameters;
import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonPrimitive;
import com.google.gson.JsonSerializer;
import com.nimbusds.jose.JOSEException;
import com.nimbusds.jose.JWSAlgorithm;
import com.nimbusds.jose.jwk.JWKSet;
import com.nimbusds.jose.jwk.source.ImmutableJWKSet;
import com.nimbusds.jose.proc.BadJOSEException;
import com.nimbusds.jose.proc.JWSVerificationKeySelector;
import com.nimbusds.jwt.proc.DefaultJWTClaimsVerifier;
import com.nimbusds.jwt.proc.DefaultJWTProcessor;
import io.spiffe.workloadapi.DefaultX509Source;
import io.spiffe.workloadapi.DefaultX509Source.X509SourceOptions;
import io.spiffe.workloadapi.X509Source;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.text.ParseException;
import java.time.Duration;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.logging.Level;
import java.util.logging.Logger;
import lastmile.client.LastmileAead;
import lastmile.client.LastmileClient;
import lastmile.client.LastmileException;
import lastmile.client.LastmileSpiffe;
import lastmile.client.Option;
import lastmile.client.Results.Sealed;
import lastmile.v1.SignCertificateRequest;
import lastmile.v1.SignCertificateResponse;

/** Drives the installed Java library. See test/journeys/clients/driver.ts for the protocol. */
public final class Driver {
  /** Kept in a field, because a logger that is collected forgets its level. */
  private static final List<Logger> THIRD_PARTIES =
      List.of(
          Logger.getLogger("io.spiffe"),
          Logger.getLogger("io.grpc"),
          Logger.getLogger("lastmile.shaded"));

  private static final JsonSerializer<byte[]> AS_HEX =
      (bytes, type, context) -> new JsonPrimitive(HexFormat.of().formatHex(bytes));
  private static final Gson JSON =
      new GsonBuilder().registerTypeAdapter(byte[].class, AS_HEX).create();
  private static final PrintStream OUT = new PrintStream(System.out, true, UTF_8);
  private static final Map<String, LastmileClient> CLIENTS = new ConcurrentHashMap<>();
  private static final List<X509Source> SOURCES = new CopyOnWriteArrayList<>();

  private Driver() {}

  /** Answers requests until the input ends. */
  public static void main(String[] args) throws Exception {
    THIRD_PARTIES.forEach(logger -> logger.setLevel(Level.OFF));
    AeadConfig.register();
    ExecutorService threads = Executors.newCachedThreadPool();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    input.lines().forEach(line -> threads.execute(() -> answer(line)));
    threads.shutdown();
    threads.awaitTermination(1, TimeUnit.HOURS);
    CLIENTS.values().forEach(LastmileClient::close);
    for (X509Source source : SOURCES) {
      source.close();
    }
  }

  private static void answer(String line) {
    Map<String, Object> response = new HashMap<>();
    try {
      Request request = JSON.fromJson(line, Request.class);
      response.put("id", request.id());
      response.put("result", run(request));
    } catch (LastmileException error) {
      response.put("error", describe(error));
    } catch (GeneralSecurityException error) {
      // Without such a cause, Tink itself has rejected the ciphertext.
      response.put(
          "error",
          error.getCause() instanceof LastmileException cause
              ? describe(cause)
              : Map.of("message", error.toString()));
    } catch (BadJOSEException | JOSEException | ParseException rejected) {
      response.put("error", Map.of("message", rejected.toString()));
    } catch (Exception | Error crash) {
      crash.printStackTrace();
      System.exit(1);
    }
    OUT.println(JSON.toJson(response));
  }

  private static Map<String, Object> describe(LastmileException error) {
    Map<String, Object> fields = new HashMap<>();
    fields.put("reason", error.reason());
    fields.put("performed", error.performed().name().toLowerCase(Locale.ROOT));
    fields.put("message", error.getMessage());
    fields.put("metadata", error.metadata());
    error.retryAfter().ifPresent(delay -> fields.put("retryAfterMs", delay.toMillis()));
    return fields;
  }

  private static Object run(Request in) throws Exception {
    LastmileClient client = CLIENTS.get(in.client());
    String key = in.key();
    Option[] options = in.options();
    return switch (in.op()) {
      case "connect" -> {
        CLIENTS.put(in.client(), connect(in));
        yield Map.of();
      }
      case "close" -> {
        client.close();
        yield Map.of();
      }
      case "sign" -> sign(client, in);
      case "verify" ->
          in.digest() == null
              ? client.verify(key, bytes(in.message()), bytes(in.signature()), options)
              : client.verifyDigest(key, bytes(in.digest()), bytes(in.signature()), options);
      case "signJwt" ->
          client.signJwt(key, in.claimsJson(), Duration.ofSeconds(in.lifetimeSeconds()), options);
      case "encrypt" -> client.encrypt(key, bytes(in.plaintext()), options);
      case "decrypt" -> client.decrypt(key, bytes(in.ciphertext()), options);
      case "reEncrypt" -> client.reEncrypt(key, bytes(in.ciphertext()), options);
      case "generateDataKey" -> client.generateDataKey(key, in.length(), options);
      case "mac" -> client.mac(key, bytes(in.message()), options);
      case "verifyMac" -> client.verifyMac(key, bytes(in.message()), bytes(in.mac()), options);
      case "getPublicKey" -> client.getPublicKey(key, options);
      case "seal" -> sealed(client.seal(key, bytes(in.plaintext()), options));
      case "open" -> client.open(key, bytes(in.sealed()), options);
      case "rewrap" -> sealed(client.rewrap(key, bytes(in.sealed()), options));
      case "getKeySet" -> Map.of("jwks", client.getKeySet(key, options));
      case "verifyJwt" -> verifyJwt(client.getKeySet(key, options), in.jwt());
      case "call" -> {
        var request = SignCertificateRequest.parseFrom(bytes(in.request()));
        yield Map.of(
            "response", client.call(request, SignCertificateResponse.class, options).toByteArray());
      }
      case "tinkEncrypt" ->
          Map.of(
              "ciphertext",
              envelope(client, in).encrypt(bytes(in.plaintext()), bytes(in.associatedData())));
      case "tinkDecrypt" ->
          Map.of(
              "plaintext",
              envelope(client, in).decrypt(bytes(in.ciphertext()), bytes(in.associatedData())));
      default -> throw new IllegalArgumentException(in.op());
    };
  }

  private static LastmileClient connect(Request in) throws Exception {
    var builder = LastmileClient.builder();
    if (in.inline() == null) {
      builder.profile(in.profile()).instance(Path.of(in.instance()));
    } else {
      builder.profile(in.inline());
    }
    if (in.defaultDeadlineMs() != null) {
      builder.defaultDeadline(Duration.ofMillis(in.defaultDeadlineMs()));
    }
    if (in.allowAesEnvelopeV3()) {
      builder.allowAesEnvelopeV3();
    }
    if (in.refuseAesEnvelopeV3()) {
      builder.refuseAesEnvelopeV3();
    }
    if (in.workloadApi() == null) {
      return builder.connect();
    }
    X509Source source =
        DefaultX509Source.newSource(
            X509SourceOptions.builder().spiffeSocketPath(in.workloadApi()).build());
    SOURCES.add(source);
    return LastmileSpiffe.connect(builder, source);
  }

  private static Object sign(LastmileClient client, Request in) {
    var signed =
        in.digest() == null
            ? client.sign(in.key(), bytes(in.message()), in.options())
            : client.signDigest(in.key(), bytes(in.digest()), in.options());
    return Map.of(
        "signature",
        signed.signature(),
        "version",
        signed.version(),
        "leafIndex",
        signed.log().leafIndex());
  }

  private static Object sealed(Sealed result) {
    return Map.of("sealed", result.ciphertext(), "version", result.version());
  }

  private static Object verifyJwt(String keySet, String jwt) throws Exception {
    var keys = new ImmutableJWKSet<>(JWKSet.parse(keySet));
    var verifier = new DefaultJWTProcessor<>();
    verifier.setJWSKeySelector(new JWSVerificationKeySelector<>(JWSAlgorithm.ES256, keys));
    verifier.setJWTClaimsSetVerifier(new DefaultJWTClaimsVerifier<>("bank", null, Set.of("exp")));
    return Map.of("claims", verifier.process(jwt, null).toJSONObject());
  }

  private static Aead envelope(LastmileClient client, Request in) throws GeneralSecurityException {
    return KmsEnvelopeAead.create(
        PredefinedAeadParameters.AES256_GCM, new LastmileAead(client, in.key(), in.deadline()));
  }

  private static byte[] bytes(String hex) {
    return HexFormat.of().parseHex(hex);
  }
}
