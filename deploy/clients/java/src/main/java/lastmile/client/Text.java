package lastmile.client;

import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonToken;
import java.io.IOException;
import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads text as editors and shells save it. */
final class Text {
  private static final String BYTE_ORDER_MARK = Character.toString(0xfeff);

  private Text() {}

  /** Decodes UTF-8, or UTF-16 with a byte-order mark, and drops the marks of concatenated files. */
  static String read(Path file) throws IOException {
    byte[] bytes = Files.readAllBytes(file);
    // UTF-8 never has the bytes 0xfe and 0xff.
    boolean isUtf16 = bytes.length > 0 && Byte.toUnsignedInt(bytes[0]) >= 0xfe;
    return withoutByteOrderMarks(new String(bytes, isUtf16 ? UTF_16 : UTF_8));
  }

  static String withoutByteOrderMarks(String text) {
    return text.replace(BYTE_ORDER_MARK, "");
  }

  /** Parses strictly. Gson's usual entry points also accept comments and unquoted strings. */
  static JsonObject jsonObject(String text) throws IOException {
    JsonReader reader = new JsonReader(new StringReader(text));
    try {
      JsonElement json = new Gson().getAdapter(JsonElement.class).read(reader);
      if (json.isJsonObject() && reader.peek() == JsonToken.END_DOCUMENT) {
        return json.getAsJsonObject();
      }
    } catch (IOException | NumberFormatException malformed) {
      // Gson's message can quote the text.
      Matcher position = Pattern.compile(" at line \\d+ column \\d+").matcher(reader.toString());
      throw new IOException("it is not JSON" + (position.find() ? position.group() : ""));
    }
    throw new IOException("it is not one JSON object");
  }
}
