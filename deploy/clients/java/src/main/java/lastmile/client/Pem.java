package lastmile.client;

import java.io.IOException;
import java.io.StringReader;
import java.security.PrivateKey;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.List;
import org.bouncycastle.asn1.pkcs.PrivateKeyInfo;
import org.bouncycastle.cert.X509CertificateHolder;
import org.bouncycastle.cert.jcajce.JcaX509CertificateConverter;
import org.bouncycastle.openssl.PEMKeyPair;
import org.bouncycastle.openssl.PEMParser;
import org.bouncycastle.openssl.jcajce.JcaPEMKeyConverter;

/** Reads certificates and keys. Errors omit the parser's message, which could quote a key. */
final class Pem {
  private Pem() {}

  static List<X509Certificate> certificates(Location file) {
    List<X509Certificate> certificates = new ArrayList<>();
    try {
      for (Object block : blocks(file)) {
        if (block instanceof X509CertificateHolder holder) {
          certificates.add(new JcaX509CertificateConverter().getCertificate(holder));
        }
      }
    } catch (CertificateException malformed) {
      throw invalid(file, "has a malformed certificate");
    }
    if (certificates.isEmpty()) {
      throw invalid(file, "has no PEM certificate");
    }
    return List.copyOf(certificates);
  }

  /** Reads an unencrypted key in PKCS#8, SEC1 or PKCS#1. */
  static PrivateKey privateKey(Location file) {
    try {
      for (Object block : blocks(file)) {
        if (block instanceof PEMKeyPair pair) {
          return new JcaPEMKeyConverter().getPrivateKey(pair.getPrivateKeyInfo());
        }
        if (block instanceof PrivateKeyInfo info) {
          return new JcaPEMKeyConverter().getPrivateKey(info);
        }
      }
    } catch (IOException malformed) {
      throw invalid(file, "has a malformed or unsupported key");
    }
    throw invalid(file, "has no unencrypted PEM private key");
  }

  private static List<Object> blocks(Location file) {
    String text;
    try {
      text = file.readPem();
    } catch (IOException failure) {
      throw LastmileException.unsent(
          Reasons.SVID_MISSING, "cannot read `" + file + "`: " + Location.describe(failure));
    }
    List<Object> blocks = new ArrayList<>();
    try (PEMParser parser = new PEMParser(new StringReader(text))) {
      for (Object block = parser.readObject(); block != null; block = parser.readObject()) {
        blocks.add(block);
      }
    } catch (IOException | IllegalArgumentException | IllegalStateException malformed) {
      throw invalid(file, "is not valid PEM");
    }
    return blocks;
  }

  private static LastmileException invalid(Location file, String problem) {
    return LastmileException.unsent(Reasons.SVID_INVALID, "`" + file + "` " + problem);
  }
}
