package lastmile.client;

import com.google.crypto.tink.Aead;
import java.security.GeneralSecurityException;
import java.util.List;
import java.util.stream.Stream;

/**
 * A Tink {@link Aead} over one of the broker's AES keys, to wrap Tink's keysets. For values, prefer
 * {@link LastmileClient#seal}. It needs the optional dependency {@code
 * com.google.crypto.tink:tink}. The cause of each of its exceptions is a {@link LastmileException}.
 */
public final class LastmileAead implements Aead {
  private final LastmileClient client;
  private final String key;
  private final List<Option> options;

  /** The options, such as an encryption context or a deadline, apply to every call. */
  public LastmileAead(LastmileClient client, String key, Option... options) {
    this.client = client;
    this.key = key;
    this.options = List.of(options);
  }

  @Override
  public byte[] encrypt(byte[] plaintext, byte[] associatedData) throws GeneralSecurityException {
    try {
      // Naming the algorithm excludes RSA keys, with which anyone can create a valid ciphertext.
      Option[] all = optionsWith(associated(associatedData), Option.algorithm("A256GCM"));
      return client.encrypt(key, plaintext, all).ciphertext();
    } catch (LastmileException error) {
      throw new GeneralSecurityException(error);
    }
  }

  @Override
  public byte[] decrypt(byte[] ciphertext, byte[] associatedData) throws GeneralSecurityException {
    try {
      return client.decrypt(key, ciphertext, optionsWith(associated(associatedData))).plaintext();
    } catch (LastmileException error) {
      throw new GeneralSecurityException(error);
    }
  }

  /** Tink treats null as empty. */
  private static Option associated(byte[] data) {
    return Option.associatedData(data == null ? new byte[0] : data);
  }

  private Option[] optionsWith(Option... more) {
    return Stream.concat(options.stream(), Stream.of(more)).toArray(Option[]::new);
  }
}
