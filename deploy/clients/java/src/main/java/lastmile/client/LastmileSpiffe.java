package lastmile.client;

import io.spiffe.exception.BundleNotFoundException;
import io.spiffe.spiffeid.SpiffeId;
import io.spiffe.spiffeid.TrustDomain;
import io.spiffe.svid.x509svid.X509Svid;
import io.spiffe.workloadapi.X509Source;
import java.nio.file.Path;
import java.security.cert.X509Certificate;
import java.util.List;

/**
 * Connects with an identity from the SPIFFE Workload API. It needs the optional dependency {@code
 * io.spiffe:java-spiffe-core}.
 */
public final class LastmileSpiffe {
  private LastmileSpiffe() {}

  /** Like {@link #connect(String, Path, X509Source)}, in the default instance directory. */
  public static LastmileClient connect(String profile, X509Source source) {
    return connect(profile, Profile.defaultInstance(), source);
  }

  /**
   * Reads a client profile, and takes the X.509-SVID and the trust bundle from {@code source}
   * instead of files. Close the source after the client.
   */
  public static LastmileClient connect(String profile, Path instance, X509Source source) {
    return connect(LastmileClient.builder().profile(profile).instance(instance), source);
  }

  /** Like {@link #connect(String, Path, X509Source)}, with the builder's profile and settings. */
  public static LastmileClient connect(ClientBuilder builder, X509Source source) {
    Profile settings = builder.loadProfile();
    settings.refuseEvidenceBeside("an X509Source", true);
    for (String field : List.of("certificate", "key", "trustBundle")) {
      if (settings.has(field)) {
        throw settings.invalid(field, "the X509Source supplies this; remove it");
      }
    }
    String wantedId = settings.has("spiffeId") ? settings.text("spiffeId") : null;
    TrustDomain domain = SpiffeId.parse(settings.brokerId).getTrustDomain();
    Identity identity = new Identity(() -> svid(source, wantedId), () -> roots(source, domain));
    return builder.connect(settings, identity);
  }

  private static Svid svid(X509Source source, String wantedId) {
    X509Svid svid;
    try {
      svid = source.getX509Svid();
    } catch (IllegalStateException closed) {
      throw LastmileException.unsent(
          Reasons.SVID_MISSING, "the X509Source has no X.509-SVID", closed);
    }
    String id = svid.getSpiffeId().toString();
    if (wantedId != null && !wantedId.equals(id)) {
      String problem =
          "the X509Source supplies " + id + ", but the profile's spiffeId is " + wantedId;
      throw LastmileException.unsent(
          Reasons.SVID_MISSING, problem + "; set the source's svidPicker");
    }
    return new Svid(List.copyOf(svid.getChain()), svid.getPrivateKey());
  }

  private static List<X509Certificate> roots(X509Source source, TrustDomain domain) {
    try {
      return List.copyOf(source.getBundleForTrustDomain(domain).getX509Authorities());
    } catch (BundleNotFoundException | IllegalStateException missing) {
      throw LastmileException.unsent(
          Reasons.BROKER_UNTRUSTED, "the X509Source has no trust bundle for " + domain, missing);
    }
  }
}
