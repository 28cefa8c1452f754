package lastmile.client;

import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.buffer.ByteBufAllocator;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslContext;
import java.nio.ByteBuffer;
import java.util.List;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;
import lastmile.v1.SignRequest;
import lastmile.v1.SignResponse;

/**
 * Initializes protobuf, TLS and gRPC once in each JVM, so that the first call does not spend its
 * deadline on that. It sends nothing.
 */
final class WarmUp {
  private static boolean isDone;

  private WarmUp() {}

  static synchronized void run(Profile profile) {
    if (isDone) {
      return;
    }
    Methods.KEY_USE.find(SignRequest.getDefaultInstance(), SignResponse.class);
    // The handshake never gets as far as the certificates.
    SslContext tls = ClientTls.context(null, new BrokerTrust(profile.brokerId, List::of));
    writeClientHello(tls.newEngine(ByteBufAllocator.DEFAULT));
    // A channel neither resolves nor dials its target before it is used.
    NettyChannelBuilder.forTarget("dns:///" + profile.targets.get(0))
        .sslContext(tls)
        .build()
        .shutdown();
    isDone = true;
  }

  private static void writeClientHello(SSLEngine engine) {
    try {
      engine.wrap(
          ByteBuffer.allocate(0), ByteBuffer.allocate(engine.getSession().getPacketBufferSize()));
    } catch (SSLException failure) {
      throw LastmileException.unsent(Reasons.INTERNAL, "this JVM cannot set up TLS 1.3", failure);
    }
  }
}
