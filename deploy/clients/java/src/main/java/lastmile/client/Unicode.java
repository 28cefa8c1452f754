package lastmile.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import java.util.List;

/**
 * Refuses text with a lone surrogate. Java encodes each as a question mark, so different strings
 * would share an encryption context, a signature or an audit entry.
 */
final class Unicode {
  private Unicode() {}

  static ByteString toUtf8(String text, String name) {
    check(text, name);
    return ByteString.copyFromUtf8(text);
  }

  /** Checks every string of a request, including those in maps and nested messages. */
  static void requireWellFormed(Message request) {
    request.getAllFields().forEach((field, value) -> check(value, field.getJsonName()));
  }

  private static void check(Object value, String name) {
    if (value instanceof Message message) {
      message.getAllFields().values().forEach(part -> check(part, name));
    } else if (value instanceof List<?> items) {
      items.forEach(item -> check(item, name));
    } else if (value instanceof String text && hasLoneSurrogate(text)) {
      throw LastmileException.invalid(
          "`" + name + "` must be well-formed Unicode, without lone surrogates");
    }
  }

  private static boolean hasLoneSurrogate(String text) {
    return text.codePoints().anyMatch(point -> Character.getType(point) == Character.SURROGATE);
  }
}
