package lastmile.client;

import java.security.PrivateKey;
import java.security.cert.X509Certificate;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;

/** Supplies the workload's current certificate and trust bundle. Both are read at each use. */
record Identity(Supplier<Svid> svid, Supplier<List<X509Certificate>> roots) {
  static Identity fromFiles(Profile profile) {
    // Without `workloadApi`, `spiffeId` selects nothing. `workload add` writes it as a note.
    if (profile.has("workloadApi")) {
      throw profile.invalid(
          "workloadApi", "pass an X509Source to LastmileSpiffe.connect, or use lastmile-agent");
    }
    Location bundle = profile.pem("trustBundle");
    return new Identity(svidOf(profile), lastGood(() -> Pem.certificates(bundle)));
  }

  private static Supplier<Svid> svidOf(Profile profile) {
    if (profile.tokens.isEmpty()) {
      Location certificate = profile.pem("certificate");
      Location key = profile.pem("key");
      return lastGood(() -> readPair(certificate, key));
    }
    PrivateKey key =
        profile.has("key") ? SelfSigned.loadOrCreateKey(profile.pem("key")) : SelfSigned.newKey();
    Svid selfSigned = SelfSigned.svid(key);
    return () -> selfSigned;
  }

  /** A renewal can switch both files between the reads of the certificate and the key. */
  private static Svid readPair(Location certificate, Location key) {
    try {
      return readPairOnce(certificate, key);
    } catch (LastmileException unusable) {
      return readPairOnce(certificate, key);
    }
  }

  private static Svid readPairOnce(Location certificate, Location key) {
    Svid svid = new Svid(Pem.certificates(certificate), Pem.privateKey(key));
    if (!svid.isKeyPair()) {
      throw LastmileException.unsent(
          Reasons.SVID_INVALID,
          "`" + key + "` is not the key of the certificate `" + certificate + "`");
    }
    return svid;
  }

  /**
   * Loads now, which must succeed. Later failures, such as a half-replaced pair, keep the last
   * value.
   */
  private static <T> Supplier<T> lastGood(Supplier<T> load) {
    AtomicReference<T> last = new AtomicReference<>(load.get());
    return () -> {
      try {
        T fresh = load.get();
        last.set(fresh);
        return fresh;
      } catch (LastmileException unusable) {
        return last.get();
      }
    };
  }
}
