package lastmile.client;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.math.BigInteger;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.security.GeneralSecurityException;
import java.security.KeyPairGenerator;
import java.security.PrivateKey;
import java.security.SecureRandom;
import java.security.cert.X509Certificate;
import java.security.interfaces.ECPrivateKey;
import java.security.spec.ECGenParameterSpec;
import java.time.Instant;
import java.util.Base64;
import java.util.Date;
import java.util.List;
import org.bouncycastle.asn1.x500.X500Name;
import org.bouncycastle.asn1.x509.AlgorithmIdentifier;
import org.bouncycastle.asn1.x509.BasicConstraints;
import org.bouncycastle.asn1.x509.ExtendedKeyUsage;
import org.bouncycastle.asn1.x509.Extension;
import org.bouncycastle.asn1.x509.KeyPurposeId;
import org.bouncycastle.asn1.x509.KeyUsage;
import org.bouncycastle.asn1.x509.SubjectPublicKeyInfo;
import org.bouncycastle.asn1.x9.X9ECParameters;
import org.bouncycastle.asn1.x9.X9ObjectIdentifiers;
import org.bouncycastle.cert.X509v3CertificateBuilder;
import org.bouncycastle.cert.jcajce.JcaX509CertificateConverter;
import org.bouncycastle.crypto.ec.CustomNamedCurves;
import org.bouncycastle.math.ec.FixedPointCombMultiplier;
import org.bouncycastle.operator.OperatorCreationException;
import org.bouncycastle.operator.jcajce.JcaContentSignerBuilder;

/**
 * Creates a P-256 key and its self-signed certificate (RFC 8705, section 2.2), which has no
 * identity.
 */
final class SelfSigned {
  private static final X9ECParameters CURVE = CustomNamedCurves.getByName("secp256r1");
  private static final X500Name NAME = new X500Name("CN=lastmile-client");

  /** No expiry (RFC 5280, section 4.1.2.5). A wrong clock cannot fail the handshake. */
  private static final Instant NOT_AFTER = Instant.parse("9999-12-31T23:59:59Z");

  private SelfSigned() {}

  static PrivateKey newKey() {
    try {
      KeyPairGenerator generator = KeyPairGenerator.getInstance("EC");
      generator.initialize(new ECGenParameterSpec("secp256r1"));
      return generator.generateKeyPair().getPrivate();
    } catch (GeneralSecurityException failure) {
      throw LastmileException.unsent(
          Reasons.SVID_INVALID, "this JVM cannot generate a P-256 key", failure);
    }
  }

  static PrivateKey loadOrCreateKey(Location file) {
    try {
      if (file.path() != null && !Files.exists(file.path())) {
        createKeyFile(file.path());
      }
    } catch (IOException failure) {
      throw LastmileException.unsent(
          Reasons.SVID_INVALID,
          "cannot create the key `" + file + "`: " + Location.describe(failure));
    }
    PrivateKey key = Pem.privateKey(file);
    if (key instanceof ECPrivateKey ec && ec.getParams().getOrder().equals(CURVE.getN())) {
      return key;
    }
    throw LastmileException.unsent(Reasons.SVID_INVALID, "`" + file + "` holds no P-256 key");
  }

  /** Creates the file atomically with a hard link. If processes race, all read the winner's key. */
  private static void createKeyFile(Path file) throws IOException {
    String body =
        Base64.getMimeEncoder(64, new byte[] {'\n'}).encodeToString(newKey().getEncoded());
    String pem = "-----BEGIN %1$s-----\n%2$s\n-----END %1$s-----\n".formatted("PRIVATE KEY", body);
    // A temporary file has the mode 0600.
    Path draft = Files.createTempFile(file.getParent(), file.getFileName() + ".", "");
    try {
      Files.writeString(draft, pem, US_ASCII, StandardOpenOption.WRITE, StandardOpenOption.SYNC);
      Files.createLink(file, draft);
    } catch (FileAlreadyExistsException lostRace) {
      // The caller reads the other process's key.
    } finally {
      Files.delete(draft);
    }
  }

  static Svid svid(PrivateKey key) {
    try {
      return new Svid(List.of(certificate(key)), key);
    } catch (IOException | GeneralSecurityException | OperatorCreationException failure) {
      throw LastmileException.unsent(
          Reasons.SVID_INVALID, "cannot create a self-signed certificate", failure);
    }
  }

  private static X509Certificate certificate(PrivateKey key)
      throws IOException, GeneralSecurityException, OperatorCreationException {
    BigInteger serial = new BigInteger(120, new SecureRandom()).setBit(120);
    Date notBefore = Date.from(Instant.EPOCH);
    Date notAfter = Date.from(NOT_AFTER);
    var holder =
        new X509v3CertificateBuilder(NAME, serial, notBefore, notAfter, NAME, publicKey(key))
            .addExtension(Extension.basicConstraints, true, new BasicConstraints(false))
            .addExtension(Extension.keyUsage, true, new KeyUsage(KeyUsage.digitalSignature))
            .addExtension(
                Extension.extendedKeyUsage,
                false,
                new ExtendedKeyUsage(KeyPurposeId.id_kp_clientAuth))
            .build(new JcaContentSignerBuilder("SHA256withECDSA").build(key));
    return new JcaX509CertificateConverter().getCertificate(holder);
  }

  /** Computes the public key, which a PKCS#8 file need not contain. */
  private static SubjectPublicKeyInfo publicKey(PrivateKey key) {
    var point = new FixedPointCombMultiplier().multiply(CURVE.getG(), ((ECPrivateKey) key).getS());
    var algorithm =
        new AlgorithmIdentifier(X9ObjectIdentifiers.id_ecPublicKey, X9ObjectIdentifiers.prime256v1);
    return new SubjectPublicKeyInfo(algorithm, point.getEncoded(false));
  }
}
