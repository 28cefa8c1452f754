package lastmile.client;

import java.nio.ByteBuffer;
import java.security.GeneralSecurityException;
import java.util.Arrays;
import javax.crypto.AEADBadTagException;
import javax.crypto.Cipher;
import javax.crypto.SecretKey;
import javax.crypto.spec.GCMParameterSpec;

/** Encrypts a value as the AES-GCM frames of an envelope. */
final class Frames {
  private static final int PIECE_BYTES = 65_536;
  private static final int TAG_BYTES = 16;
  private static final int FRAME_BYTES = PIECE_BYTES + TAG_BYTES;

  private final Cipher cipher;
  private final SecretKey key;
  private final byte[] bound;

  /** The key must encrypt only one value, because the nonces are counters. */
  Frames(SecretKey key, byte[] bound) throws GeneralSecurityException {
    cipher = Cipher.getInstance("AES/GCM/NoPadding");
    this.key = key;
    this.bound = bound;
  }

  /** Returns the header, followed by the frames. */
  byte[] seal(byte[] header, byte[] plaintext) throws GeneralSecurityException {
    int count = count(plaintext.length, PIECE_BYTES);
    byte[] sealed =
        Arrays.copyOf(header, Math.addExact(header.length + count * TAG_BYTES, plaintext.length));
    for (int index = 0; index < count; index++) {
      int start = index * PIECE_BYTES;
      int length = Math.min(PIECE_BYTES, plaintext.length - start);
      begin(Cipher.ENCRYPT_MODE, index, count);
      cipher.doFinal(plaintext, start, length, sealed, header.length + index * FRAME_BYTES);
    }
    return sealed;
  }

  byte[] open(byte[] frames) throws GeneralSecurityException {
    int count = count(frames.length, FRAME_BYTES);
    if (frames.length - (count - 1) * FRAME_BYTES < TAG_BYTES) {
      throw LastmileException.withheld(Reasons.CIPHERTEXT_REJECTED, "the envelope is truncated");
    }
    byte[] plaintext = new byte[frames.length - count * TAG_BYTES];
    for (int index = 0; index < count; index++) {
      int start = index * FRAME_BYTES;
      int length = Math.min(FRAME_BYTES, frames.length - start);
      begin(Cipher.DECRYPT_MODE, index, count);
      try {
        cipher.doFinal(frames, start, length, plaintext, index * PIECE_BYTES);
      } catch (AEADBadTagException damaged) {
        Arrays.fill(plaintext, (byte) 0);
        throw LastmileException.withheld(
            Reasons.CIPHERTEXT_REJECTED, "the envelope is damaged or truncated at frame " + index);
      }
    }
    return plaintext;
  }

  /** An empty value has one frame. */
  private static int count(int total, int each) {
    return Math.max(total - 1, 0) / each + 1;
  }

  private void begin(int mode, int index, int count) throws GeneralSecurityException {
    byte lastFlag = (byte) (index == count - 1 ? 1 : 0);
    byte[] nonce = ByteBuffer.allocate(12).putInt(7, index).put(11, lastFlag).array();
    cipher.init(mode, key, new GCMParameterSpec(8 * TAG_BYTES, nonce));
    cipher.updateAAD(bound);
  }
}
