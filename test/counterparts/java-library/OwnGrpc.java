import io.grpc.ManagedChannelBuilder;
import io.grpc.StatusRuntimeException;
import io.grpc.netty.NettyServerBuilder;
import java.net.InetSocketAddress;
import lastmile.v1.KeyUseGrpc;
import lastmile.v1.ListKeysRequest;

/** Uses the library, and then the jar's stubs on the application's own gRPC. */
public class OwnGrpc {
  public static void main(String[] args) throws Exception {
    Orders.main(args);
    var server =
        NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
            .addService(new KeyUseGrpc.KeyUseImplBase() {})
            .build()
            .start();
    var channel =
        ManagedChannelBuilder.forAddress("127.0.0.1", server.getPort()).usePlaintext().build();
    try {
      KeyUseGrpc.newBlockingStub(channel).listKeys(ListKeysRequest.getDefaultInstance());
    } catch (StatusRuntimeException answer) {
      System.out.println(answer.getStatus().getCode());
    } finally {
      channel.shutdownNow();
      server.shutdownNow();
    }
  }
}
