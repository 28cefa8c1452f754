package lastmile.client;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;

/**
 * Collects a client's settings. It needs one profile: a name, JSON text or a map.
 *
 * <pre>{@code
 * LastmileClient.builder().profileJson(json).defaultDeadline(Duration.ofSeconds(2)).connect();
 * }</pre>
 */
public final class ClientBuilder {
  private Supplier<Profile> profile;
  private Path instance;
  private Duration defaultDeadline = Duration.ofSeconds(5);
  private boolean allowsAesV3;
  private Supplier<DataKeyCache> newCache = () -> null;

  ClientBuilder() {}

  /** Selects {@code client/NAME.json} in the instance directory. */
  public ClientBuilder profile(String name) {
    return use(() ->
        Profile.read(name, Objects.requireNonNullElseGet(instance, Profile::defaultInstance)));
  }

  /** Gives the fields of a profile file, as strings, paths, booleans, maps and lists. */
  public ClientBuilder profile(Map<String, ?> fields) {
    return profileJson(toJson(fields, "").toString());
  }

  /** Gives the content of a profile file, such as the test container's response. */
  public ClientBuilder profileJson(String json) {
    return use(() -> Profile.parse(json, Objects.requireNonNullElse(instance, Path.of(""))));
  }

  /**
   * Sets the instance directory, where a profile's relative paths start. For a profile given in
   * code, the default is the working directory.
   */
  public ClientBuilder instance(Path directory) {
    instance = Objects.requireNonNull(directory, "instance");
    return this;
  }

  /** Limits each call that has no {@link Option#deadline}. The default is 5 seconds. */
  public ClientBuilder defaultDeadline(Duration timeout) {
    if (timeout.isNegative() || timeout.isZero()) {
      throw LastmileException.invalid("defaultDeadline must be positive");
    }
    defaultDeadline = timeout;
    return this;
  }

  /**
   * Lets {@code seal} and {@code open} use each data key for up to {@code maxUses} values, until
   * {@code maxAge} after its request. The broker neither audits nor limits those uses.
   */
  public ClientBuilder dataKeyCache(Duration maxAge, int maxUses) {
    return dataKeyCache(maxAge, maxUses, DataKeyCache.Moment::now);
  }

  ClientBuilder dataKeyCache(Duration maxAge, int maxUses, Supplier<DataKeyCache.Moment> clocks) {
    if (!maxAge.isPositive() || maxUses < 1) {
      throw LastmileException.invalid("dataKeyCache needs a positive maxAge and maxUses");
    }
    newCache = () -> new DataKeyCache(maxAge, maxUses, clocks);
    return this;
  }

  /**
   * Lets {@code open} read envelopes of version 3 under an AES key, which can be forged, until the
   * stored ones are converted.
   */
  public ClientBuilder allowAesEnvelopeV3() {
    allowsAesV3 = true;
    return this;
  }

  /** Has no effect. */
  public ClientBuilder refuseAesEnvelopeV3() {
    return this;
  }

  /** Validates the profile, and reads its files. The first call dials. */
  public LastmileClient connect() {
    Profile settings = loadProfile();
    return connect(settings, Identity.fromFiles(settings));
  }

  LastmileClient connect(Profile settings, Identity identity) {
    WarmUp.run(settings);
    Transport transport = new Transport(new Connections(settings, identity), defaultDeadline);
    return new LastmileClient(transport, new Sealer(transport, allowsAesV3, newCache.get()));
  }

  Profile loadProfile() {
    if (profile == null) {
      throw LastmileException.invalid("the client has no profile: call `profile` or `profileJson`");
    }
    return profile.get();
  }

  private ClientBuilder use(Supplier<Profile> source) {
    if (profile != null) {
      throw LastmileException.invalid("the profile is given twice");
    }
    profile = source;
    return this;
  }

  private static JsonElement toJson(Object value, String field) {
    if (value instanceof String || value instanceof Path) {
      return new JsonPrimitive(value.toString());
    }
    if (value instanceof Boolean flag) {
      return new JsonPrimitive(flag);
    }
    if (value instanceof List<?> items) {
      JsonArray array = new JsonArray();
      items.forEach(item -> array.add(toJson(item, field)));
      return array;
    }
    if (value instanceof Map<?, ?> fields) {
      JsonObject object = new JsonObject();
      fields.forEach(
          (name, member) -> object.add(name.toString(), toJson(member, name.toString())));
      return object;
    }
    throw LastmileException.invalid(
        "the profile: " + field + ": must be a string, a path, a boolean, a map or a list");
  }
}
