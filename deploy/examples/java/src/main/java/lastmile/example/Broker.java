package lastmile.example;

import io.grpc.ManagedChannel;
import io.grpc.netty.shaded.io.grpc.netty.GrpcSslContexts;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.List;
import java.util.regex.Pattern;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509ExtendedTrustManager;

/** Opens a mutual TLS channel with the workload's X.509-SVID and verifies that the server is the broker. */
final class Broker {
  /** GeneralName, uniformResourceIdentifier (RFC 5280, section 4.2.1.6). */
  private static final int URI = 6;

  private Broker() {}

  /**
   * @param instance directory with client/NAME.json
   * @param target host:port, or null for the profile's
   */
  static ManagedChannel connect(Path instance, String name, String target)
      throws IOException, GeneralSecurityException {
    String profile = Files.readString(instance.resolve("client").resolve(name + ".json"));
    var builder = NettyChannelBuilder.forTarget((target == null ? text(profile, "target") : target).split(",")[0]);
    // The server name is optional. It must be a DNS name, because a SPIFFE ID is not a valid :authority.
    if (profile.contains("\"brokerDnsName\"")) builder.overrideAuthority(text(profile, "brokerDnsName"));
    return builder
        .sslContext(
            GrpcSslContexts.forClient()
                .protocols("TLSv1.3")
                .trustManager(
                    new BrokerTrust(
                        authorities(instance.resolve(text(profile, "trustBundle"))), text(profile, "brokerId")))
                .keyManager(
                    instance.resolve(text(profile, "certificate")).toFile(),
                    instance.resolve(text(profile, "key")).toFile())
                .build())
        .build();
  }

  private static X509ExtendedTrustManager authorities(Path bundle) throws IOException, GeneralSecurityException {
    KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    try (var pem = Files.newInputStream(bundle)) {
      for (var authority : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
        store.setCertificateEntry(Integer.toString(store.size()), authority);
      }
    }
    TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(store);
    return (X509ExtendedTrustManager) factory.getTrustManagers()[0];
  }

  /** Reads a string member of a flat JSON object. */
  private static String text(String json, String name) {
    var found = Pattern.compile('"' + Pattern.quote(name) + "\"\\s*:\\s*\"([^\"\\\\]*)\"").matcher(json);
    if (!found.find()) throw new IllegalArgumentException("the profile has no " + name);
    return found.group(1);
  }

  /**
   * Verifies the chain, then requires the broker's SPIFFE ID. A DNS name is not enough, because
   * other workloads in the trust domain can have DNS names too.
   */
  private static final class BrokerTrust extends X509ExtendedTrustManager {
    private final X509ExtendedTrustManager usual;
    private final String brokerId;

    BrokerTrust(X509ExtendedTrustManager usual, String brokerId) {
      this.usual = usual;
      this.brokerId = brokerId;
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String type, SSLEngine engine)
        throws CertificateException {
      // Without the engine, this checks no host name, which an SVID need not have.
      usual.checkServerTrusted(chain, type);
      var names = chain[0].getSubjectAlternativeNames();
      List<?> uris =
          names == null
              ? List.of()
              : names.stream().filter(entry -> entry.get(0).equals(URI)).map(entry -> entry.get(1)).toList();
      if (!uris.equals(List.of(brokerId))) {
        throw new CertificateException("the server is " + uris + ", not " + brokerId);
      }
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String type, java.net.Socket socket)
        throws CertificateException {
      throw new CertificateException("only SSLEngine is supported");
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String type) throws CertificateException {
      throw new CertificateException("only SSLEngine is supported");
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String type, SSLEngine engine)
        throws CertificateException {
      throw new CertificateException("client certificates are not supported");
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String type, java.net.Socket socket)
        throws CertificateException {
      throw new CertificateException("client certificates are not supported");
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String type) throws CertificateException {
      throw new CertificateException("client certificates are not supported");
    }

    @Override
    public X509Certificate[] getAcceptedIssuers() {
      return usual.getAcceptedIssuers();
    }
  }
}
