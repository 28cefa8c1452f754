package lastmile.client;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.JsonElement;
import com.google.gson.JsonPrimitive;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.time.Duration;
import java.time.Instant;
import java.util.Date;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class ProfileTest {
  private static final String EVIDENCE = "'evidence': {'from': 'file', 'path': 'token'}";
  private static final String PAIR = "'certificate': 'svid.pem', 'key': 'key.pem'";

  @TempDir Path instance;

  /** A later field replaces an earlier one. */
  private static String json(String fields) {
    String common =
        "'target': 'a:1, [::1]:2',\r\n'brokerId': '" + Issuer.BROKER + "', 'trustBundle': 'ca.pem'";
    return ("{" + common + ", " + fields + "}").replace('\'', '"');
  }

  private Profile profile(byte[] content) throws Exception {
    Files.createDirectories(instance.resolve("client"));
    Files.write(instance.resolve("client/app.json"), content);
    return Profile.read("app", instance);
  }

  private Identity identity(String fields) throws Exception {
    Files.writeString(instance.resolve("ca.pem"), Issuer.pem(Issuer.of(null).ca().leaf()));
    return Identity.fromFiles(profile(json(fields).getBytes(UTF_8)));
  }

  @ParameterizedTest
  @ValueSource(strings = {"ISO-8859-1", "UTF-16", "x-UTF-16LE-BOM", "UTF-16LE"})
  void refusesProfilesThatAreNotUtf8(String charset) {
    byte[] bytes = json(EVIDENCE + ", 'control': 'Müller'").getBytes(Charset.forName(charset));
    String message = assertThrows(LastmileException.class, () -> profile(bytes)).getMessage();
    assertTrue(message.endsWith("save it as UTF-8"), message);
  }

  @Test
  void ignoresBytesOutsidePemBlocksAndRefusesUtf16() throws Exception {
    var root = Issuer.of(null).ca().leaf();
    String text = "# Müller\n" + Issuer.pem(root);
    Files.writeString(instance.resolve("ca.pem"), text, Charset.forName("ISO-8859-1"));
    assertEquals(List.of(root), Pem.certificates(file("ca.pem")));
    Files.writeString(instance.resolve("ca.pem"), text, Charset.forName("UTF-16"));
    var refusal = assertThrows(LastmileException.class, () -> Pem.certificates(file("ca.pem")));
    assertTrue(refusal.getMessage().contains("UTF-16"), refusal.getMessage());
  }

  @Test
  void readsProfilesWithByteOrderMarks() throws Exception {
    String text =
        json(EVIDENCE + ", 'control': 'a:3', 'maintained': true, 'proof': 'when-required'");
    Profile profile = profile((Character.toString(0xfeff) + text).getBytes(UTF_8));
    assertEquals(List.of("a:1", "[::1]:2"), profile.targets);
    assertEquals(List.of(new TokenFile(file("token"), "oidc")), profile.tokens);
  }

  @ParameterizedTest
  @CsvSource(
      delimiter = '|',
      quoteCharacter = '"',
      value = {
        "'proof': 'always' | proof: .*lastmile-agent",
        "'proof': 'sometimes' | proof: must be",
        "'onBehalfOf': {} | onBehalfOf: .*lastmile-agent",
        "'on_behalf_of': {} | on_behalf_of",
        "'statements': [] | statements: .*lastmile-agent",
        "'login': {} | login",
        "'workloadApi': true | evidence: .*`workloadApi`.*lastmile-agent",
        "'certificate': 'svid.pem' | evidence: .*`certificate`.*lastmile-agent",
        "'target': 'lastmile_broker:7443' | target: .*underscore",
        "'evidence': {'from': 'tpm'} | `tpm`.*lastmile-agent",
        "'evidence': {'from': 'url', 'path': 't'} | `url`",
        "'evidence': {'from': 'file', 'path': 't', 'audience': 'a'} | `audience`",
        "'evidence': {'from': 'file', 'path': 't', 'kind': 'nitro'} | `nitro`",
        "'evidence': [] | evidence: give",
        "'evidence': null | evidence",
        "'brokerId': 'broker' | brokerId",
        "'target': 'a' | target",
        "'target': 'a:1,' | target",
        "'target': 'a:1/b' | target",
        "'target': 'a:65536' | target",
        "'key': 7 | key: must be a string",
        "'key': unquoted | cannot read the profile"
      })
  void refusesWhatItCannotHonourByName(String fields, String message) {
    var error = assertThrows(LastmileException.class, () -> identity(EVIDENCE + ", " + fields));
    assertEquals("REQUEST_INVALID", error.reason());
    assertTrue(error.getMessage().matches("(?s).*" + message + ".*"), error.getMessage());
  }

  @Test
  void keepsTheLastGoodPairWhileItIsHalfReplaced() throws Exception {
    Issuer issuer = Issuer.of(Issuer.of(null).ca());
    Svid first = issuer.leaf();
    Svid second = issuer.leaf();
    Files.writeString(instance.resolve("svid.pem"), Issuer.pem(first.leaf()));
    Files.writeString(instance.resolve("key.pem"), Issuer.pkcs8(first.key()));
    Identity identity = identity(PAIR);
    Files.writeString(instance.resolve("svid.pem"), Issuer.pem(second.leaf()));
    assertEquals(first.leaf(), identity.svid().get().leaf());
    assertEquals(
        "SVID_INVALID", assertThrows(LastmileException.class, () -> identity(PAIR)).reason());
    Files.writeString(instance.resolve("key.pem"), Issuer.pkcs8(second.key()));
    assertEquals(second.leaf(), identity.svid().get().leaf());
  }

  @Test
  void createsOnePrivateKeyFileAndReusesIt() throws Exception {
    // The fields that `workload add --kubernetes` writes.
    String pod = EVIDENCE + ", 'key': 'own.key', 'spiffeId': 'spiffe://a/b', 'brokerDnsName': 'a'";
    Svid first = identity(pod).svid().get();
    Svid second = identity(pod).svid().get();
    assertTrue(first.isKeyPair());
    assertEquals(first.leaf().getPublicKey(), second.leaf().getPublicKey());
    var mode = Files.getPosixFilePermissions(instance.resolve("own.key"));
    assertEquals("rw-------", PosixFilePermissions.toString(mode));
  }

  @ParameterizedTest
  @ValueSource(strings = {"hunter2", "hunter2.hunter2.hunter2", "e30.hunter2.x"})
  void neitherSendsNorQuotesTokenFilesThatHoldNoJwt(String content) throws Exception {
    Files.writeString(instance.resolve("token"), content);
    TokenFile token = new TokenFile(file("token"), "oidc");
    var error = assertThrows(LastmileException.class, token::read);
    assertEquals("EVIDENCE_UNAVAILABLE", error.reason());
    assertFalse(error.toString().contains("hunter2"));
  }

  @Test
  void needsSpiffeSourcesToComeFromTheProgramAndWithoutTokens() throws Exception {
    var missing = assertThrows(LastmileException.class, () -> identity("'workloadApi': true"));
    assertTrue(missing.getMessage().contains("workloadApi: pass an X509Source"));
    identity(EVIDENCE);
    var both =
        assertThrows(LastmileException.class, () -> LastmileSpiffe.connect("app", instance, null));
    assertTrue(both.getMessage().matches(".*evidence: .*X509Source.*lastmile-agent.*"));
  }

  /** If this fails, {@link Profile} can accept such names. Building a channel does not dial. */
  @Test
  void grpcRefusesHostNamesWithUnderscores() {
    var builder = NettyChannelBuilder.forTarget("dns:///lastmile_broker:7443");
    assertThrows(IllegalArgumentException.class, builder::build);
  }

  @Test
  void keepsOneSelfSignedCertificateThatSuitsAnyClock() throws Exception {
    Identity identity = identity(EVIDENCE);
    var certificate = identity.svid().get().leaf();
    certificate.checkValidity(new Date(0));
    certificate.checkValidity(Date.from(Instant.parse("2500-01-01T00:00:00Z")));
    assertEquals(certificate, identity.svid().get().leaf());
  }

  @Test
  void readsBundlesOfFilesThatEachHaveByteOrderMarks() throws Exception {
    var first = Issuer.of(null).ca().leaf();
    var second = Issuer.of(null).ca().leaf();
    String mark = Character.toString(0xfeff);
    Path bundle = instance.resolve("ca.pem");
    Files.writeString(bundle, mark + Issuer.pem(first) + mark + Issuer.pem(second));
    assertEquals(List.of(first, second), Pem.certificates(file("ca.pem")));
  }

  private Location file(String name) {
    return Location.ofFile(instance, name, "field");
  }

  private static String field(String name, String value) {
    return ", '" + name + "': " + new JsonPrimitive(value);
  }

  private static String inlinePair(Svid svid) throws Exception {
    return "'proof': 'never'"
        + field("certificate", Issuer.pem(svid.leaf()))
        + field("key", Issuer.pkcs8(svid.key()));
  }

  private static List<JsonElement> sharedCases(String group) throws Exception {
    return Text.jsonObject(Text.read(Path.of("../secret-paths.json")))
        .getAsJsonArray(group)
        .asList();
  }

  private static void assertHidden(String secret, Executable failing) {
    StringWriter trace = new StringWriter();
    assertThrows(LastmileException.class, failing).printStackTrace(new PrintWriter(trace));
    assertFalse(trace.toString().contains(secret), trace.toString());
  }

  @Test
  void acceptsPemTextAndAnyFileName() throws Exception {
    Svid ca = Issuer.of(null).ca();
    Svid own = Issuer.of(ca).leaf();
    Identity identity = identity(inlinePair(own) + field("trustBundle", Issuer.pem(ca.leaf())));
    assertEquals(own.leaf(), identity.svid().get().leaf());
    assertEquals(List.of(ca.leaf()), identity.roots().get());
    Svid created = identity(EVIDENCE + field("key", "Odd name")).svid().get();
    String key = Files.readString(instance.resolve("Odd name"));
    assertEquals(created.key(), identity(EVIDENCE + field("key", key)).svid().get().key());
  }

  @Test
  void namesMissingPaths() throws Exception {
    for (JsonElement path : sharedCases("paths")) {
      String fields = EVIDENCE + field("trustBundle", path.getAsString());
      var error = assertThrows(LastmileException.class, () -> identity(fields));
      assertTrue(error.getMessage().contains(path.getAsString()), error.getMessage());
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"content", "words"})
  void quotesNoSecretInPlaceOfPaths(String group) throws Exception {
    String pair = inlinePair(Issuer.of(Issuer.of(null).ca()).leaf());
    for (JsonElement one : sharedCases(group)) {
      String value = one.getAsJsonObject().get("value").getAsString();
      String secret = one.getAsJsonObject().get("secret").getAsString();
      for (String name : List.of("certificate", "key", "trustBundle")) {
        assertHidden(secret, () -> identity(pair + field(name, value)));
      }
      assertHidden(secret, () -> identity(EVIDENCE + field("key", "Absent/" + value)));
      String token = json("'evidence': {'from': 'file'" + field("path", value) + "}");
      assertHidden(secret, () -> profile(token.getBytes(UTF_8)).tokens.get(0).read());
      if (group.equals("content")) {
        assertHidden(secret, () -> Profile.read(value, instance));
      }
    }
  }

  @Test
  void validatesProfilesGivenInCode() {
    var builder = LastmileClient.builder().instance(instance);
    assertThrows(LastmileException.class, builder::connect);
    var evidence = List.of(Map.of("from", "file", "path", Path.of("token")));
    builder.profile(Map.of("target", "a:1", "brokerId", Issuer.BROKER, "evidence", evidence));
    assertEquals(List.of(new TokenFile(file("token"), "oidc")), builder.loadProfile().tokens);
    assertThrows(LastmileException.class, () -> builder.profile("app"));
    assertThrows(LastmileException.class, () -> builder.defaultDeadline(Duration.ZERO));
    assertHidden("hunter2", () -> LastmileClient.builder().profileJson("{hunter2").connect());
    assertHidden(
        "hunter2",
        () -> LastmileClient.builder().profile(Map.of("key", new StringBuilder("hunter2"))));
  }

  @Test
  void quotesNothingOfMalformedProfiles() {
    assertHidden("hunter2", () -> identity("'hunter2'"));
  }
}
