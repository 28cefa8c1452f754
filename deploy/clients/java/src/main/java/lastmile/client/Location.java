package lastmile.client;

import java.io.IOException;
import java.nio.file.FileSystemException;
import java.nio.file.Path;
import java.util.Locale;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * A file, or the PEM text that a profile has in its place. Either {@code path} or {@code text} is
 * null. It never prints a secret. All clients have this rule, and deploy/clients/secret-paths.json
 * has its cases.
 */
record Location(String shown, Path path, String text) {
  static final String NOT_SHOWN = "<not shown: it may be a secret>";

  private static final Pattern PEM_HEADER = Pattern.compile("-----BEGIN [A-Z0-9 ]+-----");

  /** Parts of PEM, JSON, URLs, connection strings and padded base64. */
  private static final Pattern CONTENT = Pattern.compile("[\\x00-\\x1f\"=]|://|-----");

  private static final Pattern FILE_EXTENSION =
      Pattern.compile(
          "\\.(pem|key|crt|cer|cert|der|p8|pk8|p12|pfx|pub|asc|gpg|jwk"
              + "|jwt|json|yaml|yml|txt|pin|pass|token)$");
  private static final Pattern ROOTED_PATH =
      Pattern.compile("^(\\.\\.?|~|\\$\\{?[A-Z_]+\\}?|/[A-Z]?[a-z][a-z0-9._-]+)/");
  private static final Pattern LOWER_CASE_PATH =
      Pattern.compile("^([a-z._][a-z0-9._-]*)?(/[a-z0-9._-]+)+$");
  private static final Pattern USUAL_FILE_NAME =
      Pattern.compile(
          "^((hsm|so|sa|id|tls|svid|client|broker)[-_])?(pin|token"
              + "|key|jwt|cert|bundle|rsa|ecdsa|ed25519)(file|[-_]?[a-z0-9])?$");
  private static final Pattern LONG_WORD = Pattern.compile("[A-Za-z0-9]{24}");

  static Location ofFile(Path directory, String written, String field) {
    Path path = directory.resolve(written);
    return new Location(
        looksLikePath(written) ? path.toString() : field + " " + NOT_SHOWN, path, null);
  }

  static Location ofPemText(String text, String field) {
    String shown = text.strip().contains("\n") ? "<PEM text>" : "<PEM text without line breaks>";
    return new Location(field + " " + shown, null, Text.withoutByteOrderMarks(text));
  }

  static boolean isPemText(String value) {
    return PEM_HEADER.matcher(value).find();
  }

  /** A PIN or a password can be any word, so a value needs a positive sign of being a path. */
  static boolean looksLikePath(String value) {
    if (CONTENT.matcher(value).find()) {
      return false;
    }
    if (FILE_EXTENSION.matcher(value).find()) {
      return true;
    }
    if (looksRandom(value.substring(value.lastIndexOf('/') + 1))) {
      return false;
    }
    return Stream.of(ROOTED_PATH, LOWER_CASE_PATH, USUAL_FILE_NAME)
        .anyMatch(shape -> shape.matcher(value).find());
  }

  /** True if a message may quote this name of a profile. */
  static boolean looksLikeName(String value) {
    return !CONTENT.matcher(value).find() && !looksRandom(value);
  }

  private static boolean looksRandom(String text) {
    if (LONG_WORD.matcher(text).find()) {
      return true;
    }
    return text.length() >= 32
        && !text.equals(text.toLowerCase(Locale.ROOT))
        && !text.equals(text.toUpperCase(Locale.ROOT));
  }

  /** Describes a failure without the path, which the exception's own message has. */
  static String describe(IOException failure) {
    String reason =
        failure instanceof FileSystemException system ? system.getReason() : failure.getMessage();
    return reason == null ? failure.getClass().getSimpleName() : reason;
  }

  String read() throws IOException {
    return path == null ? text : Text.read(path);
  }

  String readPem() throws IOException {
    return path == null ? text : Text.readPem(path);
  }

  @Override
  public String toString() {
    return shown;
  }
}
