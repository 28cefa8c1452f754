package lastmile.client;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.Gson;
import com.google.protobuf.ByteString;
import io.grpc.Server;
import java.io.ByteArrayOutputStream;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

class SealerTest {
  private static final HexFormat HEX = HexFormat.of();
  private static final String AES = "envelope 4, empty";
  private static final String RSA = "envelope 3, RSA";
  private static final byte[] DATA = {1};

  private static List<Vector> vectors;
  private static VectorBroker broker;
  private static Server server;
  private static LastmileClient client;
  private static LastmileClient allowing;

  record VectorFile(List<VectorBroker.Key> keys, List<Vector> vectors) {}

  record Vector(
      String name,
      String format,
      List<Object> input,
      Map<String, String> context,
      String associatedData,
      boolean refuseAesEnvelopeV3,
      String plaintextSha256,
      String invalid) {
    byte[] bytes() {
      var bytes = new ByteArrayOutputStream();
      for (Object part : input) {
        bytes.writeBytes(
            part instanceof Number zeros
                ? new byte[zeros.intValue()]
                : HEX.parseHex((String) part));
      }
      return bytes.toByteArray();
    }

    Envelope envelope() {
      return Envelope.parse(ByteString.copyFrom(bytes()));
    }

    Option[] options() {
      return new Option[] {
        Option.associatedData(HEX.parseHex(Objects.requireNonNullElse(associatedData, ""))),
        Option.encryptionContext(Objects.requireNonNullElse(context, Map.of()))
      };
    }
  }

  @BeforeAll
  static void start() throws Exception {
    var file =
        new Gson()
            .fromJson(Text.read(Path.of("../../test-vectors/ciphertexts.json")), VectorFile.class);
    vectors = file.vectors();
    broker = new VectorBroker(file.keys());
    Svid root = Issuer.of(null).ca();
    server = Loopback.serve(root, Issuer.BROKER, broker);
    client = Loopback.client(root, server).connect();
    allowing = Loopback.client(root, server).allowAesEnvelopeV3().refuseAesEnvelopeV3().connect();
  }

  @AfterAll
  static void stop() {
    client.close();
    allowing.close();
    server.shutdownNow();
  }

  static Stream<String> envelopes() {
    return vectors.stream().filter(one -> one.format().equals("envelope")).map(Vector::name);
  }

  private static Vector vector(String name) {
    return vectors.stream().filter(one -> one.name().equals(name)).findAny().orElseThrow();
  }

  private static void useDataKeyOf(String name) throws Exception {
    Envelope source = vector(name).envelope();
    broker.source = source;
    broker.dataKey =
        broker.unwrap(
            source.wrapped(), Map.of(), Envelope.wrappingData(source.version(), ByteString.EMPTY));
  }

  private static void assertFails(String reason, String text, Executable call) {
    var error = assertThrows(LastmileException.class, call);
    assertEquals(reason, error.reason());
    assertTrue(error.getMessage().contains(text), error.getMessage());
  }

  private static void assertRejected(String text, Executable call) {
    assertFails(Reasons.CIPHERTEXT_REJECTED, text, call);
  }

  @ParameterizedTest
  @MethodSource("envelopes")
  @ValueSource(strings = {"AES", "AES with a context", "RSA"})
  void agreesWithThePublishedVector(String name) throws Exception {
    Vector vector = vector(name);
    LastmileClient reader = vector.refuseAesEnvelopeV3() ? client : allowing;
    if (vector.invalid() != null) {
      assertRejected("", () -> reader.open("k", vector.bytes(), vector.options()));
      return;
    }
    byte[] plaintext = reader.open("k", vector.bytes(), vector.options()).plaintext();
    assertEquals(
        vector.plaintextSha256(),
        HEX.formatHex(MessageDigest.getInstance("SHA-256").digest(plaintext)));
  }

  @ParameterizedTest
  @ValueSource(strings = {"envelope 2", "envelope 4"})
  void rewrapsLikeThePublishedVector(String name) {
    Vector before = vector(name);
    Vector after = vector(name + ", rewrapped");
    broker.source = after.envelope();
    assertArrayEquals(
        after.bytes(), client.rewrap("k", before.bytes(), before.options()).ciphertext());
    assertTrue(broker.reEncrypted.getDataKey());
  }

  @Test
  void declaresRsaDataKeysButNoOtherCiphertext() {
    Vector rsa = vector(RSA);
    broker.source = rsa.envelope();
    client.rewrap("k", rsa.bytes(), rsa.options());
    assertTrue(broker.reEncrypted.getDataKey());
    client.rewrap("k", vector("RSA").bytes());
    assertFalse(broker.reEncrypted.getDataKey());
  }

  @Test
  void opensAesVersion3OnlyIfAllowedAndNeverRewrapsIt() {
    Vector old = vector("envelope 3");
    List<Executable> calls =
        List.of(
            () -> client.open("k", old.bytes(), old.options()),
            () -> client.rewrap("k", old.bytes(), old.options()),
            () -> allowing.rewrap("k", old.bytes(), old.options()));
    for (Executable call : calls) {
      assertRejected("`lastmile re-encrypt --new-data-key --allow-aes-envelope-v3`", call);
      assertRejected("allowAesEnvelopeV3()", call);
    }
  }

  @Test
  void rewrapsNothingThatWouldNotOpenAfterwards() {
    broker.source = vector("envelope 3").envelope();
    assertRejected("from RSA to AES", () -> allowing.rewrap("k", vector(RSA).bytes()));
    broker.source =
        broker.source.withWrapped(ByteString.copyFrom(vector("AES under maxDecryptions").bytes()));
    assertRejected("maxDecryptions", () -> client.rewrap("k", vector(AES).bytes()));
    assertRejected("version 1", () -> client.rewrap("k", vector("envelope 1").bytes()));
  }

  @ParameterizedTest
  @ValueSource(ints = {0, 1, 65_535, 65_536, 65_537, 196_608})
  void sealsEachValueWithItsOwnSalt(int size) throws Exception {
    useDataKeyOf(AES);
    byte[] value = new byte[size];
    new Random(size).nextBytes(value);
    Option row = Option.associatedData(DATA);
    byte[] sealed = client.seal("k", value, row).ciphertext();
    assertArrayEquals(value, client.open("k", sealed, row).plaintext());
    assertRejected("associated data", () -> client.open("k", sealed));
    assertFalse(Arrays.equals(sealed, client.seal("k", value, row).ciphertext()));
  }

  @Test
  void followsKeysThatChangeTheirType() throws Exception {
    for (String type : List.of(AES, RSA, AES)) {
      useDataKeyOf(type);
      assertArrayEquals(DATA, client.open("k", client.seal("k", DATA).ciphertext()).plaintext());
    }
  }

  @Test
  void sealsWithNeitherGuessLimitedNorShortDataKeys() throws Exception {
    useDataKeyOf(AES);
    broker.source =
        broker.source.withWrapped(ByteString.copyFrom(vector("AES under maxDecryptions").bytes()));
    assertFails(Reasons.KEY_UNUSABLE, "maxDecryptions", () -> client.seal("k", DATA));
    useDataKeyOf(AES);
    broker.dataKey = ByteString.EMPTY;
    assertFails(Reasons.PROTOCOL_MISMATCH, "32 bytes", () -> client.seal("k", DATA));
  }

  @Test
  void namesTheOperationThatDeniedCallsNeed() throws Exception {
    useDataKeyOf(AES);
    broker.dataKey = null;
    broker.reason = Reasons.POLICY_DENIED;
    try {
      assertFails(
          broker.reason,
          "`seal` needs the operation generate-data-key",
          () -> client.seal("k", DATA));
      assertFails(
          broker.reason, "`open` needs the operation decrypt", () -> client.open("k", DATA));
      assertFails(
          broker.reason, "`rewrap` needs the operation re-encrypt", () -> client.rewrap("k", DATA));
    } finally {
      broker.reason = Reasons.CIPHERTEXT_REJECTED;
    }
  }

  @ParameterizedTest
  @ValueSource(chars = {Character.MIN_HIGH_SURROGATE, Character.MAX_LOW_SURROGATE})
  void refusesLoneSurrogatesButNoPairs(char surrogate) throws Exception {
    useDataKeyOf(AES);
    String text = "acme" + surrogate;
    List<Executable> calls =
        List.of(
            () -> client.seal("k", DATA, Option.encryptionContext(Map.of("tenant", text))),
            () -> client.open("k", DATA, Option.encryptionContext(Map.of(text, "acme"))),
            () -> client.encrypt("k", DATA, Option.reason(text), Option.ticket("T-1")),
            () -> client.signJwt("k", text, Duration.ofMinutes(1)));
    for (Executable call : calls) {
      assertFails(Reasons.REQUEST_INVALID, "lone surrogates", call);
    }
    byte[] sealed = client.seal("k", DATA, Option.reason(Character.toString(0x1f511))).ciphertext();
    assertArrayEquals(DATA, client.open("k", sealed).plaintext());
  }

  @Test
  void rejectsEveryTruncation() {
    byte[] whole = vector(AES).bytes();
    for (int length = 0; length < whole.length; length++) {
      byte[] start = Arrays.copyOf(whole, length);
      assertRejected("", () -> client.open("k", start));
    }
  }

  @ParameterizedTest
  @ValueSource(ints = {2, 3, 4})
  void revealsNoWrappedDataKey(int version) {
    byte[] wrapped = vector("envelope " + version + ", empty").envelope().wrapped().toByteArray();
    Option label =
        Option.associatedData(Envelope.wrappingData(version, ByteString.EMPTY).toByteArray());
    assertRejected("data key", () -> client.open("k", wrapped, label));
  }

  @Test
  void namesTheRightCallForAnotherFormat() {
    assertRejected("`open`", () -> client.decrypt("k", vector(AES).bytes()));
    assertRejected("`rewrap`", () -> client.reEncrypt("k", vector(AES).bytes()));
    assertRejected("too long", () -> client.open("k", new byte[200_000]));
    for (String keyPrefix : List.of("", "01aabbccdd")) {
      byte[] tink = HEX.parseHex(keyPrefix + "00000040" + vector("AES").input().get(0));
      assertRejected("KmsEnvelopeAead", () -> client.open("k", tink));
      assertRejected("KmsEnvelopeAead", () -> client.decrypt("k", tink));
    }
  }
}
