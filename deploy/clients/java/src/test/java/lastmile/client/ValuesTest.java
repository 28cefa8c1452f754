package lastmile.client;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import lastmile.client.LastmileException.Performed;
import org.junit.jupiter.api.Test;

class ValuesTest {
  @Test
  void comparesOptionsByValue() {
    Option row = Option.associatedData("row".getBytes(UTF_8));
    Option same = Option.associatedData("row".getBytes(UTF_8));
    assertEquals(row, same);
    assertEquals(row.hashCode(), same.hashCode());
    assertNotEquals(Option.version(1), Option.version(2));
    assertNotEquals(Option.passive(), Option.withNext());
    assertEquals("associatedData(3 bytes)", row.toString());
  }

  @Test
  void startsMessagesWithTheReasonOnce() {
    var error = LastmileException.invalid("why").withPerformed(Performed.UNKNOWN).withHint("how");
    assertEquals("REQUEST_INVALID: why; how", error.getMessage());
  }
}
