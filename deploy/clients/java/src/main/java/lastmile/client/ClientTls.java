package lastmile.client;

import io.grpc.netty.shaded.io.grpc.netty.GrpcSslContexts;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslContext;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslContextBuilder;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslProvider;
import java.net.Socket;
import java.security.GeneralSecurityException;
import java.security.Principal;
import java.security.PrivateKey;
import java.security.cert.CertificateExpiredException;
import java.security.cert.CertificateNotYetValidException;
import java.security.cert.X509Certificate;
import java.util.List;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;
import javax.net.ssl.X509ExtendedKeyManager;

/** Presents the workload's certificate, whichever issuers the server asks for. */
final class ClientTls extends X509ExtendedKeyManager {
  private static final String ALIAS = "workload";

  private final Svid svid;

  private ClientTls(Svid svid) {
    this.svid = svid;
  }

  static SslContext context(Svid svid, BrokerTrust trust) {
    try {
      // The JDK's TLS supports Ed25519 certificates, and Netty's native one does not.
      return GrpcSslContexts.configure(SslContextBuilder.forClient(), SslProvider.JDK)
          .protocols("TLSv1.3")
          // A resumed session would skip the check against the current trust bundle.
          .sessionTimeout(1)
          .keyManager(new ClientTls(svid))
          .trustManager(trust)
          .build();
    } catch (SSLException failure) {
      throw LastmileException.unsent(Reasons.INTERNAL, "this JVM cannot set up TLS 1.3", failure);
    }
  }

  /** Inspects the workload's certificate, because TLS cannot carry the reason for a refusal. */
  static LastmileException explainRefusal(String target, Svid svid, BrokerTrust trust) {
    String refused = "the broker at " + target + " refused the handshake: ";
    try {
      svid.leaf().checkValidity();
      trust.checkOwnChain(svid.chain());
    } catch (CertificateExpiredException expired) {
      return LastmileException.unsent(
          Reasons.SVID_EXPIRED, refused + "our certificate has expired");
    } catch (CertificateNotYetValidException early) {
      return LastmileException.unsent(
          Reasons.SVID_NOT_YET_VALID, refused + "our certificate is not valid yet");
    } catch (GeneralSecurityException untrusted) {
      String advice = "a self-signed one needs `attestation.self_signed: true` in lastmile.yaml";
      return LastmileException.unsent(
          Reasons.SVID_UNTRUSTED,
          refused + "our certificate does not chain to the trust bundle; " + advice);
    }
    return LastmileException.unsent(
        Reasons.SVID_INVALID, refused + "its log says why it rejects our certificate");
  }

  @Override
  public String chooseEngineClientAlias(String[] keyTypes, Principal[] issuers, SSLEngine engine) {
    return List.of(keyTypes).contains(svid.leaf().getPublicKey().getAlgorithm()) ? ALIAS : null;
  }

  @Override
  public X509Certificate[] getCertificateChain(String alias) {
    return svid.chain().toArray(X509Certificate[]::new);
  }

  @Override
  public PrivateKey getPrivateKey(String alias) {
    return svid.key();
  }

  @Override
  public String chooseClientAlias(String[] keyTypes, Principal[] issuers, Socket socket) {
    return null;
  }

  @Override
  public String[] getClientAliases(String keyType, Principal[] issuers) {
    return null;
  }

  @Override
  public String chooseServerAlias(String keyType, Principal[] issuers, Socket socket) {
    return null;
  }

  @Override
  public String[] getServerAliases(String keyType, Principal[] issuers) {
    return null;
  }
}
