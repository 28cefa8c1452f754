package lastmile.client;

import com.google.protobuf.Any;
import com.google.rpc.ErrorInfo;
import io.grpc.BindableService;
import io.grpc.Server;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.netty.shaded.io.grpc.netty.GrpcSslContexts;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.netty.shaded.io.netty.handler.ssl.ClientAuth;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslContextBuilder;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslProvider;
import io.grpc.protobuf.StatusProto;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.Map;

/** Serves fake brokers on loopback. */
final class Loopback {
  private Loopback() {}

  static Server serve(Svid root, String serverId, BindableService service) throws Exception {
    Svid broker = Issuer.of(root).leaf(serverId);
    var tls =
        GrpcSslContexts.configure(
            SslContextBuilder.forServer(broker.key(), broker.chain()), SslProvider.JDK);
    return NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
        .sslContext(tls.trustManager(root.leaf()).clientAuth(ClientAuth.REQUIRE).build())
        .addService(service)
        .build()
        .start();
  }

  static ClientBuilder client(Svid root, Server server) throws Exception {
    Svid own = Issuer.of(root).leaf();
    var profile =
        Map.of(
            "target", "127.0.0.1:" + server.getPort(),
            "brokerId", Issuer.BROKER,
            "certificate", Issuer.pem(own.leaf()),
            "key", Issuer.pkcs8(own.key()),
            "trustBundle", Issuer.pem(root.leaf()));
    return LastmileClient.builder().profile(profile).defaultDeadline(Duration.ofMinutes(5));
  }

  static StatusRuntimeException refusal(Status.Code code, String reason) {
    var info = ErrorInfo.newBuilder().setDomain("lastmile").setReason(reason);
    Any detail = Any.pack(info.putMetadata("performed", "no").build());
    return StatusProto.toStatusRuntimeException(
        com.google.rpc.Status.newBuilder().setCode(code.value()).addDetails(detail).build());
  }
}
