package lastmile.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.util.Base64;

/** A file with a JWT, such as a Kubernetes service account's. Errors never quote its content. */
record TokenFile(Location path, String kind) {
  private static final int MAX_LENGTH = 64 * 1024;

  String read() {
    String text;
    try {
      text = path.read().strip();
    } catch (IOException failure) {
      throw unavailable(Location.describe(failure));
    }
    // A wrong path must not send another secret to the broker.
    if (!isJwt(text)) {
      throw unavailable("the value is not a JWT in compact form");
    }
    return text;
  }

  private static boolean isJwt(String text) {
    if (text.length() > MAX_LENGTH || !text.matches("[\\w-]+\\.[\\w-]+\\.[\\w-]*")) {
      return false;
    }
    String[] parts = text.split("\\.");
    return isJsonObject(parts[0]) && isJsonObject(parts[1]);
  }

  private static boolean isJsonObject(String base64url) {
    try {
      Text.jsonObject(new String(Base64.getUrlDecoder().decode(base64url), UTF_8));
      return true;
    } catch (IOException | IllegalArgumentException malformed) {
      return false;
    }
  }

  private LastmileException unavailable(String why) {
    return LastmileException.unsent(
        Reasons.EVIDENCE_UNAVAILABLE, "no JWT from the file `" + path + "`: " + why);
  }
}
