package lastmile.client;

import static lastmile.client.Issuer.BROKER;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.grpc.Deadline;
import io.grpc.Server;
import io.grpc.Status;
import io.grpc.stub.StreamObserver;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import lastmile.client.LastmileException.Performed;
import lastmile.v1.DecryptRequest;
import lastmile.v1.DecryptResponse;
import lastmile.v1.EncryptRequest;
import lastmile.v1.EncryptResponse;
import lastmile.v1.GenerateDataKeyRequest;
import lastmile.v1.GenerateDataKeyResponse;
import lastmile.v1.GenerateRandomRequest;
import lastmile.v1.GenerateRandomResponse;
import lastmile.v1.GetPublicKeyRequest;
import lastmile.v1.GetPublicKeyResponse;
import lastmile.v1.KeyUseGrpc;
import lastmile.v1.MacRequest;
import lastmile.v1.MacResponse;
import lastmile.v1.ReEncryptRequest;
import lastmile.v1.ReEncryptResponse;
import lastmile.v1.SignStreamRequest;
import lastmile.v1.SignStreamResponse;
import lastmile.v1.VerifyMacRequest;
import lastmile.v1.VerifyMacResponse;
import lastmile.v1.VerifyRequest;
import lastmile.v1.VerifyResponse;
import org.bouncycastle.asn1.pkcs.PrivateKeyInfo;
import org.bouncycastle.asn1.sec.ECPrivateKey;
import org.bouncycastle.util.io.pem.PemObject;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Runs the client against a fake broker on loopback. */
class LastmileClientTest {
  private static final Option PATIENT = Option.deadline(Duration.ofMinutes(5));
  private static final byte[] DATA = {1};
  private static final byte[] GUESS_LIMITED = {'L', 'M', 'c', 0, 0, 0, 3};

  @TempDir Path instance;
  private final Svid root = Issuer.of(null).ca();
  private final List<ByteString> requestIds = new CopyOnWriteArrayList<>();
  private final Thread caller = Thread.currentThread();
  private Server server;
  private LastmileClient client;

  LastmileClientTest() throws Exception {}

  private class FakeBroker extends KeyUseGrpc.KeyUseImplBase {
    /** Loses the first response, and ignores the encryption context. */
    @Override
    public void encrypt(EncryptRequest request, StreamObserver<EncryptResponse> response) {
      requestIds.add(request.getRequestId());
      if (requestIds.size() == 1) {
        response.onError(Status.UNAVAILABLE.asException());
        return;
      }
      response.onNext(EncryptResponse.newBuilder().setVersion(3).build());
      response.onCompleted();
    }

    @Override
    public void generateDataKey(
        GenerateDataKeyRequest request, StreamObserver<GenerateDataKeyResponse> response) {
      requestIds.add(request.getRequestId());
      response.onNext(GenerateDataKeyResponse.getDefaultInstance());
      response.onCompleted();
    }

    @Override
    public void generateRandom(
        GenerateRandomRequest request, StreamObserver<GenerateRandomResponse> response) {
      requestIds.add(request.getRequestId());
      response.onNext(GenerateRandomResponse.getDefaultInstance());
      response.onCompleted();
    }

    /** Is busy at first, then resets the stream, then answers. */
    @Override
    public void decrypt(DecryptRequest request, StreamObserver<DecryptResponse> response) {
      requestIds.add(request.getRequestId());
      if (requestIds.size() == 1) {
        response.onError(Loopback.refusal(Status.Code.UNAVAILABLE, Reasons.BUSY));
      } else if (requestIds.size() == 2) {
        response.onError(Status.CANCELLED.asException());
      } else {
        response.onNext(DecryptResponse.newBuilder().setVersion(3).build());
        response.onCompleted();
      }
    }

    @Override
    public void reEncrypt(ReEncryptRequest request, StreamObserver<ReEncryptResponse> response) {
      requestIds.add(request.getRequestId());
      response.onError(
          requestIds.size() == 1
              ? Status.UNAVAILABLE.asException()
              : Status.INTERNAL.asException());
    }

    /** Reports the request's flags in {@code kid}. */
    @Override
    public void getPublicKey(
        GetPublicKeyRequest request, StreamObserver<GetPublicKeyResponse> response) {
      var key = GetPublicKeyResponse.newBuilder().setNextVersion(4).addNextJwks("next");
      if (request.getKey().equals("pairs")) {
        key.setVersion(3).addOtherJwks("other").setKeySet("{}");
      }
      response.onNext(key.setKid(request.getPassive() + " " + request.getWithNext()).build());
      response.onCompleted();
    }

    /** Interrupts the caller instead of answering. */
    @Override
    public void mac(MacRequest request, StreamObserver<MacResponse> response) {
      caller.interrupt();
    }

    /** Gives the verdict that the key's name says. */
    @Override
    public void verify(VerifyRequest request, StreamObserver<VerifyResponse> response) {
      var verdict =
          VerifyResponse.newBuilder().setVersion(3).setValid(request.getKey().equals("valid"));
      response.onNext(verdict.setVersionsUntried(request.getKey().equals("untried")).build());
      response.onCompleted();
    }

    /** Closes the client before it answers. */
    @Override
    public void verifyMac(VerifyMacRequest request, StreamObserver<VerifyMacResponse> response) {
      client.close();
      response.onNext(
          VerifyMacResponse.newBuilder().setValid(request.getKey().equals("k")).build());
      response.onCompleted();
    }
  }

  private void start(String serverId, Svid own, String keyPem) throws Exception {
    server = Loopback.serve(root, serverId, new FakeBroker());
    Files.writeString(instance.resolve("ca.pem"), Issuer.pem(root.leaf()));
    Files.writeString(instance.resolve("svid.pem"), Issuer.pem(own.leaf()));
    Files.writeString(instance.resolve("key.pem"), keyPem);
    String profile =
        """
        {"target": "127.0.0.1:%d", "brokerId": "%s",
         "certificate": "svid.pem", "key": "key.pem", "trustBundle": "ca.pem"}
        """;
    Files.createDirectory(instance.resolve("client"));
    Files.writeString(
        instance.resolve("client/app.json"), profile.formatted(server.getPort(), BROKER));
    client = LastmileClient.connect("app", instance);
  }

  private void start(String serverId, Svid workloadCa) throws Exception {
    Svid own = Issuer.of(workloadCa).leaf();
    start(serverId, own, Issuer.pkcs8(own.key()));
  }

  private void assertEncryptFails(String reason, Performed performed, Option option) {
    var error =
        assertThrows(LastmileException.class, () -> client.encrypt("k", DATA, PATIENT, option));
    assertEquals(reason, error.reason(), error.toString());
    assertEquals(performed, error.performed());
  }

  @AfterEach
  void stop() {
    client.close();
    server.shutdownNow();
  }

  @ParameterizedTest
  @ValueSource(strings = {"RSA", "Ed25519"})
  void connectsWithOtherKeyTypes(String keyType) throws Exception {
    Svid own = new Issuer(root, 1, keyType).leaf();
    // This writes PKCS#1 for RSA.
    start(BROKER, own, Issuer.pem(own.key()));
    assertEquals(3, client.encrypt("k", DATA, PATIENT).version());
  }

  @Test
  void connectsWithSec1Keys() throws Exception {
    Svid own = Issuer.of(root).leaf();
    PrivateKeyInfo info = PrivateKeyInfo.getInstance(own.key().getEncoded());
    var secret = ECPrivateKey.getInstance(info.parsePrivateKey()).getKey();
    int bits = ((java.security.interfaces.ECKey) own.key()).getParams().getOrder().bitLength();
    var sec1 = new ECPrivateKey(bits, secret, info.getPrivateKeyAlgorithm().getParameters());
    start(BROKER, own, Issuer.pem(new PemObject("EC PRIVATE KEY", sec1.getEncoded())));
    assertEquals(3, client.encrypt("k", DATA, PATIENT).version());
  }

  private static LastmileException assertFails(String reason, Executable call) {
    var error = assertThrows(LastmileException.class, call);
    assertEquals(reason, error.reason(), error.toString());
    return error;
  }

  @Test
  void returnsOnlyForValidSignaturesAndMacs() throws Exception {
    start(BROKER, root);
    assertEquals(new Results.Verified(true, 3, false), client.verify("valid", DATA, DATA, PATIENT));
    var error = assertFails("VERIFICATION_FAILED", () -> client.verify("k", DATA, DATA, PATIENT));
    assertEquals(Performed.YES, error.performed());
    assertEquals(Map.of("version", "3"), error.metadata());
    assertFails("VERIFICATION_FAILED", () -> client.verifyDigest("k", DATA, DATA, PATIENT));
    assertFails(
        "VERIFICATION_FAILED",
        () -> client.call(VerifyRequest.getDefaultInstance(), VerifyResponse.class, PATIENT));
    assertFails("VERIFICATION_INCOMPLETE", () -> client.verify("untried", DATA, DATA, PATIENT));
    assertFails("VERIFICATION_FAILED", () -> client.verifyMac("forged", DATA, DATA, PATIENT));
  }

  @Test
  void exportsNoSingleKeyForSeveral() throws Exception {
    start(BROKER, root);
    var error = assertFails("REQUEST_INVALID", () -> client.getPublicKey("pairs", PATIENT));
    assertTrue(error.getMessage().contains("pairs@3 has 2 key pairs"), error.getMessage());
    assertEquals(List.of("other"), client.getPublicKey("pairs", PATIENT, Option.all()).otherJwks());
    assertEquals("{}", client.getKeySet("pairs", PATIENT));
  }

  @Test
  void closeLetsCallsInFlightFinish() throws Exception {
    start(BROKER, root);
    assertTrue(client.verifyMac("k", DATA, DATA, PATIENT).valid());
    assertEncryptFails(Reasons.CLIENT_CLOSED, Performed.NO, Option.requestId(new byte[16]));
  }

  @Test
  void sendsOneRequestIdPerCallAndNoneForDataKeys() throws Exception {
    start(BROKER, root);
    client.encrypt("k", DATA, PATIENT);
    client.encrypt("k", DATA, PATIENT);
    client.generateDataKey("k", 32, PATIENT, Option.requestId(new byte[16]));
    assertEquals(List.of(16, 16, 16, 0), requestIds.stream().map(ByteString::size).toList());
    assertEquals(requestIds.get(0), requestIds.get(1));
    assertFalse(requestIds.get(1).equals(requestIds.get(2)));
  }

  @Test
  void refusesResultsThatAreNotBoundToTheEncryptionContext() throws Exception {
    start(BROKER, root);
    assertEncryptFails(
        "PROTOCOL_MISMATCH", Performed.YES, Option.encryptionContext(Map.of("a", "b")));
  }

  @Test
  void refusesOptionsThatAreRepeatedOrDoNotApply() throws Exception {
    start(BROKER, root);
    assertEncryptFails("REQUEST_INVALID", Performed.NO, Option.der());
    assertEncryptFails("REQUEST_INVALID", Performed.NO, PATIENT);
  }

  @Test
  void sendsNothingToAnImpostor() throws Exception {
    start("spiffe://example.org/other", root);
    assertEncryptFails("BROKER_UNTRUSTED", Performed.NO, Option.version(1));
    assertEquals(List.of(), requestIds);
  }

  @Test
  void explainsWhyTheBrokerRefusesItsCertificate() throws Exception {
    start(BROKER, Issuer.of(null).ca());
    assertEncryptFails("SVID_UNTRUSTED", Performed.NO, Option.version(1));
  }

  @Test
  void cancelsCallsOfInterruptedThreads() throws Exception {
    start(BROKER, root);
    var error =
        assertThrows(
            LastmileException.class,
            () -> client.mac("k", DATA, PATIENT, Option.waitForApproval()));
    assertTrue(Thread.interrupted());
    assertEquals("CANCELLED", error.reason());
    assertEquals(Performed.UNKNOWN, error.performed());
  }

  @Test
  void retriesStreamsThatTheGatewayResets() throws Exception {
    start(BROKER, root);
    byte[] unlimited = {'L', 'M', 'c', 0, 0, 0, 1};
    assertEquals(3, client.decrypt("k", unlimited, PATIENT).version());
    assertEquals(3, requestIds.size());
  }

  @Test
  void resendsGuessLimitedCiphertextsOnlyIfTheyDidNotRun() throws Exception {
    start(BROKER, root);
    var error =
        assertThrows(
            LastmileException.class,
            () -> client.decrypt("k", GUESS_LIMITED, PATIENT, Option.waitForApproval()));
    assertEquals("CONNECTION_LOST", error.reason());
    assertEquals(Performed.UNKNOWN, error.performed());
    assertEquals(2, requestIds.size());
    requestIds.clear();
    assertThrows(LastmileException.class, () -> client.reEncrypt("k", GUESS_LIMITED, PATIENT));
    assertEquals(1, requestIds.size());
  }

  @Test
  void fetchesPublicKeysWithoutDelayingRotations() throws Exception {
    start(BROKER, root);
    assertEquals("true false", client.getPublicKey("k", PATIENT, Option.passive()).kid());
    var key = client.getPublicKey("k", PATIENT, Option.withNext());
    assertEquals("false true", key.kid());
    assertEquals(4, key.nextVersion());
    assertEquals(List.of("next"), key.nextJwks());
  }

  @Test
  void returnsNoPartialKeySetFromOlderBrokers() throws Exception {
    start(BROKER, root);
    var error = assertThrows(LastmileException.class, () -> client.getKeySet("k", PATIENT));
    assertEquals(Reasons.PROTOCOL_MISMATCH, error.reason());
  }

  @Test
  void appliesTheDefaultDeadlineUnlessTheCallHasOne() throws Exception {
    start(BROKER, root);
    try (var hasty = Loopback.client(root, server).defaultDeadline(Duration.ofNanos(1)).connect()) {
      assertEquals(3, hasty.encrypt("k", DATA, PATIENT).version());
      var error = assertThrows(LastmileException.class, () -> hasty.encrypt("k", DATA));
      assertEquals(Reasons.DEADLINE_EXCEEDED, error.reason());
    }
  }

  @Test
  void retriesGenericCallsWithTheirOwnRequestIdExceptForSecrets() throws Exception {
    start(BROKER, root);
    ByteString id = ByteString.copyFrom(new byte[20]);
    client.call(
        EncryptRequest.newBuilder().setRequestId(id).build(), EncryptResponse.class, PATIENT);
    client.call(
        GenerateRandomRequest.newBuilder().setRequestId(id).build(),
        GenerateRandomResponse.class,
        PATIENT);
    assertEquals(List.of(id, id, ByteString.EMPTY), requestIds);
  }

  @Test
  void checksTheEncryptionContextOfGenericCalls() throws Exception {
    start(BROKER, root);
    var request = EncryptRequest.newBuilder().putEncryptionContext("a", "b").build();
    var error =
        assertThrows(
            LastmileException.class, () -> client.call(request, EncryptResponse.class, PATIENT));
    assertEquals(Reasons.PROTOCOL_MISMATCH, error.reason());
  }

  @Test
  void refusesGenericCallsThatMatchNoUnaryMethod() throws Exception {
    start(BROKER, root);
    var calls =
        Map.of(
            EncryptRequest.getDefaultInstance(), MacResponse.class,
            MacResponse.getDefaultInstance(), MacResponse.class,
            SignStreamRequest.getDefaultInstance(), SignStreamResponse.class);
    calls.forEach((request, type) -> {
      var error = assertThrows(LastmileException.class, () -> client.call(request, type, PATIENT));
      assertEquals(Reasons.REQUEST_INVALID, error.reason());
    });
  }

  @Test
  void shutsDownFailedChannels() throws Exception {
    start("spiffe://example.org/other", root);
    Profile profile = Profile.read("app", instance);
    var connection =
        new Connection(profile, Identity.fromFiles(profile), profile.targets.get(0), 300, null);
    var request = EncryptRequest.getDefaultInstance();
    Deadline deadline = Deadline.after(5, TimeUnit.MINUTES);
    assertThrows(
        LastmileException.class,
        () -> connection.send(KeyUseGrpc.getEncryptMethod(), request, deadline));
    assertTrue(connection.channel.isShutdown());
  }
}
