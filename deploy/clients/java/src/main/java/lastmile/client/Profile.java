package lastmile.client;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import java.io.IOException;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;

/** A validated client profile. A feature that this library lacks is refused by name. */
final class Profile {
  private static final Set<String> FIELDS =
      Set.of(
          "target",
          "brokerId",
          "certificate",
          "key",
          "trustBundle",
          "evidence",
          "proof",
          "workloadApi",
          "spiffeId");

  /** These are for other clients and for people. */
  private static final Set<String> IGNORED =
      Set.of("control", "controls", "archive", "brokerDnsName", "maintained");

  private static final Set<String> AGENT_FIELDS =
      Set.of("onBehalfOf", "statements", "statementSubject");
  private static final Set<String> AGENT_SOURCES =
      Set.of("variable", "github", "workload-api", "command", "tpm");
  private static final String USE_AGENT =
      " is not supported by this library, but lastmile-agent has it";
  private static final int MAX_SOURCES = 4;

  final List<String> targets;
  final String brokerId;
  final List<TokenFile> tokens;
  private final Path directory;
  private final String source;
  private final JsonObject json;

  /** Errors name {@code source}. Relative paths start at {@code directory}. */
  private Profile(JsonObject json, String source, Path directory) {
    this.json = json;
    this.source = source;
    this.directory = directory.toAbsolutePath();
    json.keySet().forEach(this::checkSupported);
    checkProof();
    targets = Stream.of(text("target").split(", *", -1)).map(this::checkedTarget).toList();
    brokerId = text("brokerId");
    if (!brokerId.matches("spiffe://[a-z0-9._-]+(/[a-zA-Z0-9._-]+)*")) {
      throw invalid("brokerId", "`" + brokerId + "` is not a SPIFFE ID");
    }
    refuseEvidenceBeside("`certificate`", has("certificate"));
    refuseEvidenceBeside("`workloadApi`", has("workloadApi"));
    tokens = has("evidence") ? tokenFiles(json.get("evidence")) : List.of();
  }

  static Profile read(String name, Path instance) {
    if (!name.matches("[\\w-]+")) {
      String shown = Location.looksLikeName(name) ? name : Location.NOT_SHOWN;
      throw LastmileException.invalid("`" + shown + "` is not a valid profile name");
    }
    Path file = instance.toAbsolutePath().resolve("client").resolve(name + ".json");
    try {
      return new Profile(Text.jsonObject(Text.read(file)), file.toString(), instance);
    } catch (IOException failure) {
      boolean isShown = Location.looksLikeName(name) && Location.looksLikePath(file.toString());
      String shown = isShown ? file.toString() : Location.NOT_SHOWN;
      throw LastmileException.invalid(
          "cannot read the profile " + shown + ": " + Location.describe(failure));
    }
  }

  static Profile parse(String json, Path directory) {
    try {
      return new Profile(Text.jsonObject(json), "the profile", directory);
    } catch (IOException failure) {
      throw LastmileException.invalid("cannot read the profile: " + Location.describe(failure));
    }
  }

  static Path defaultInstance() {
    String chosen = System.getenv("LASTMILE_INSTANCE");
    if (chosen != null) {
      return Path.of(chosen);
    }
    Path development = Path.of(".lastmile");
    Path production = Path.of("/etc/lastmile");
    if (!Files.exists(development) && Files.exists(production.resolve("lastmile.yaml"))) {
      return production;
    }
    return development;
  }

  boolean has(String field) {
    return json.has(field);
  }

  String text(String field) {
    return text(json.get(field), field);
  }

  private String text(JsonElement value, String field) {
    if (value == null) {
      throw invalid(field, "is missing");
    }
    if (!(value instanceof JsonPrimitive primitive) || !primitive.isString()) {
      throw invalid(field, "must be a string");
    }
    if (value.getAsString().isEmpty()) {
      throw invalid(field, "is empty");
    }
    return value.getAsString();
  }

  Location pem(String field) {
    String written = text(field);
    return Location.isPemText(written)
        ? Location.ofPemText(written, field)
        : path(json.get(field), field);
  }

  private Location path(JsonElement value, String field) {
    try {
      return Location.ofFile(directory, text(value, field), field);
    } catch (InvalidPathException malformed) {
      throw invalid(field, "is not a path");
    }
  }

  LastmileException invalid(String field, String problem) {
    return LastmileException.invalid(source + ": " + field + ": " + problem);
  }

  /** The broker binds a token to the first key that presents it, so a renewed key is a replay. */
  void refuseEvidenceBeside(String identity, boolean isPresent) {
    if (isPresent && has("evidence")) {
      throw invalid("evidence", "a token beside " + identity + USE_AGENT);
    }
  }

  private void checkSupported(String field) {
    if (AGENT_FIELDS.contains(field)) {
      throw invalid(field, "this setting" + USE_AGENT);
    }
    if (field.equals("login")) {
      throw invalid(field, "this library cannot use a person's login; select a workload's profile");
    }
    if (!FIELDS.contains(field) && !IGNORED.contains(field)) {
      throw invalid(field, "this library does not know this setting; remove it");
    }
  }

  private void checkProof() {
    String mode = has("proof") ? text("proof") : "never";
    if (mode.equals("always")) {
      throw invalid("proof", "signing requests" + USE_AGENT);
    }
    if (!mode.equals("never") && !mode.equals("when-required")) {
      throw invalid("proof", "must be when-required or never");
    }
  }

  private String checkedTarget(String target) {
    if (target.contains("_")) {
      String problem = "gRPC for Java cannot resolve `" + target + "`, which has an underscore";
      throw invalid("target", problem + "; use an alias without one, or an IP address");
    }
    try {
      URI uri = new URI("//" + target);
      boolean hasPort = uri.getPort() >= 1 && uri.getPort() <= 65535;
      if (hasPort && target.equals(uri.getHost() + ":" + uri.getPort())) {
        return target;
      }
    } catch (URISyntaxException malformed) {
      // Reported below.
    }
    throw invalid("target", "`" + target + "` is not host:port");
  }

  private List<TokenFile> tokenFiles(JsonElement evidence) {
    List<JsonElement> sources =
        evidence.isJsonArray() ? evidence.getAsJsonArray().asList() : List.of(evidence);
    if (sources.isEmpty() || sources.size() > MAX_SOURCES) {
      throw invalid("evidence", "give 1 to " + MAX_SOURCES + " sources");
    }
    return sources.stream().map(this::tokenFile).toList();
  }

  private TokenFile tokenFile(JsonElement value) {
    if (!(value instanceof JsonObject source)) {
      throw invalid("evidence", "a source must be an object");
    }
    String from = text(source.get("from"), "evidence.from");
    if (AGENT_SOURCES.contains(from)) {
      throw invalid("evidence", "a source from `" + from + "`" + USE_AGENT);
    }
    if (!from.equals("file")) {
      throw invalid("evidence.from", "must be `file`, not `" + from + "`");
    }
    for (String field : source.keySet()) {
      if (!Set.of("from", "path", "kind").contains(field)) {
        throw invalid("evidence", "a source from `file` has no field `" + field + "`");
      }
    }
    String kind = source.has("kind") ? text(source.get("kind"), "evidence.kind") : "oidc";
    if (!kind.equals("oidc") && !kind.equals("jwt-svid")) {
      throw invalid("evidence.kind", "must be oidc or jwt-svid, not `" + kind + "`");
    }
    return new TokenFile(path(source.get("path"), "evidence.path"), kind);
  }
}
