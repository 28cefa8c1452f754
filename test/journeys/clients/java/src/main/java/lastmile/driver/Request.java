package lastmile.driver;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonObject;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import lastmile.client.Option;

/** One line of the driver's input. Gson leaves absent fields null. */
record Request(
    long id,
    String op,
    String client,
    String instance,
    String profile,
    String workloadApi,
    String key,
    Long deadlineMs,
    Long defaultDeadlineMs,
    Map<String, Object> inline,
    boolean allowAesEnvelopeV3,
    boolean refuseAesEnvelopeV3,
    String sealed,
    String jwt,
    String request,
    Integer version,
    String algorithm,
    Map<String, String> context,
    boolean waitForApproval,
    boolean der,
    boolean all,
    String message,
    String digest,
    String signature,
    String mac,
    String plaintext,
    String ciphertext,
    String associatedData,
    Map<String, String> encryptionContext,
    JsonObject claims,
    String claimsSource,
    long lifetimeSeconds,
    int length) {
  private static final Map<String, Function<String, Option>> CONTEXT =
      Map.of(
          "tool",
          Option::tool,
          "artefact",
          Option::artefact,
          "reason",
          Option::reason,
          "ticket",
          Option::ticket);

  String claimsJson() {
    return claimsSource == null
        ? claims.toString()
        : new String(HexFormat.of().parseHex(claimsSource), UTF_8);
  }

  Option[] deadline() {
    return deadlineMs == null
        ? new Option[0]
        : new Option[] {Option.deadline(Duration.ofMillis(deadlineMs))};
  }

  Option[] options() {
    List<Option> options = new ArrayList<>(List.of(deadline()));
    if (version != null) {
      options.add(Option.version(version));
    }
    if (algorithm != null) {
      options.add(Option.algorithm(algorithm));
    }
    if (context != null) {
      context.forEach((name, text) -> options.add(CONTEXT.get(name).apply(text)));
    }
    if (waitForApproval) {
      options.add(Option.waitForApproval());
    }
    if (der) {
      options.add(Option.der());
    }
    if (all) {
      options.add(Option.all());
    }
    if (associatedData != null) {
      options.add(Option.associatedData(HexFormat.of().parseHex(associatedData)));
    }
    if (encryptionContext != null) {
      options.add(Option.encryptionContext(encryptionContext));
    }
    return options.toArray(Option[]::new);
  }
}
