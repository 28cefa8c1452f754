package lastmile.client;

import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;

/** The options of one call, by name. */
final class Options {
  private final Map<String, Option> byName = new LinkedHashMap<>();

  Options(Option... options) {
    for (Option option : options) {
      if (byName.put(option.name, option) != null) {
        throw LastmileException.invalid("the option " + option.name + " is given twice");
      }
    }
  }

  /** Removes an option that the library applies itself, and returns its value. */
  <T> Optional<T> take(String name, Class<T> type) {
    return Optional.ofNullable(byName.remove(name)).map(option -> type.cast(option.value));
  }

  boolean has(String name) {
    return byName.containsKey(name);
  }

  /** Returns the options that belong in the request. */
  Collection<Option> remaining() {
    return byName.values();
  }
}
