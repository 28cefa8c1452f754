package lastmile.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonToken;
import java.io.IOException;
import java.io.StringReader;
import java.nio.charset.CharacterCodingException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads UTF-8 files, with or without a byte-order mark. */
final class Text {
  private static final String BYTE_ORDER_MARK = Character.toString(0xfeff);

  private Text() {}

  /** Refuses a file that is not UTF-8. */
  static String read(Path file) throws IOException {
    try {
      return withoutByteOrderMarks(withoutNul(Files.readString(file)));
    } catch (CharacterCodingException invalid) {
      throw notUtf8();
    }
  }

  /** Like {@link #read}, but ignores invalid bytes, which can stand outside the PEM blocks. */
  static String readPem(Path file) throws IOException {
    return withoutByteOrderMarks(withoutNul(new String(Files.readAllBytes(file), UTF_8)));
  }

  private static String withoutNul(String text) throws IOException {
    if (text.indexOf(0) >= 0) {
      throw notUtf8();
    }
    return text;
  }

  private static IOException notUtf8() {
    return new IOException(
        "it is not UTF-8, and the Java library reads neither UTF-16 nor encodings such as"
            + " Windows-1252: save it as UTF-8");
  }

  /** Concatenated files can have a mark before each part. */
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
