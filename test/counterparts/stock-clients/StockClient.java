import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.EquivalentAddressGroup;
import io.grpc.Grpc;
import io.grpc.MethodDescriptor;
import io.grpc.NameResolver;
import io.grpc.NameResolverProvider;
import io.grpc.NameResolverRegistry;
import io.grpc.StatusOr;
import io.grpc.StatusRuntimeException;
import io.grpc.TlsChannelCredentials;
import io.grpc.internal.JsonParser;
import io.grpc.stub.ClientCalls;
import java.io.ByteArrayInputStream;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Scanner;

/** Calls Sign with stock grpc-java. See programs.ts for the arguments and the lines. */
public class StockClient {
  static final MethodDescriptor<String, String> SIGN =
      MethodDescriptor.newBuilder(new Hex(), new Hex())
          .setType(MethodDescriptor.MethodType.UNARY)
          .setFullMethodName("lastmile.v1.KeyUse/Sign")
          .build();

  @SuppressWarnings("unchecked")
  public static void main(String[] args) throws Exception {
    NameResolverRegistry.getDefaultRegistry().register(new Addresses(args[0]));
    var tls =
        TlsChannelCredentials.newBuilder()
            .trustManager(new File(args[2]))
            .keyManager(new File(args[3]), new File(args[4]))
            .build();
    var channel =
        Grpc.newChannelBuilder("list:///" + args[1], tls)
            .defaultServiceConfig((Map<String, ?>) JsonParser.parse(args[5]))
            .build();
    for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
      var words = lines.nextLine().split(" ");
      new Thread(() -> System.out.println(words[0] + " " + sign(channel, words[1]))).start();
    }
    channel.shutdownNow();
  }

  static String sign(Channel channel, String request) {
    try {
      return "0 " + ClientCalls.blockingUnaryCall(channel, SIGN, CallOptions.DEFAULT, request);
    } catch (StatusRuntimeException error) {
      return error.getStatus().getCode().value() + " " + error.getMessage().replace('\n', ' ');
    }
  }

  static class Hex implements MethodDescriptor.Marshaller<String> {
    @Override
    public InputStream stream(String text) {
      return new ByteArrayInputStream(HexFormat.of().parseHex(text));
    }

    @Override
    public String parse(InputStream bytes) {
      try {
        return HexFormat.of().formatHex(bytes.readAllBytes());
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    }
  }

  /** Resolves list:///NAME to fixed addresses, as DNS would. */
  static class Addresses extends NameResolverProvider {
    final List<EquivalentAddressGroup> groups = new ArrayList<>();

    Addresses(String list) {
      for (var address : list.split(",")) {
        var uri = URI.create("//" + address);
        groups.add(new EquivalentAddressGroup(new InetSocketAddress(uri.getHost(), uri.getPort())));
      }
    }

    @Override
    public NameResolver newNameResolver(URI target, NameResolver.Args args) {
      return new NameResolver() {
        @Override
        public String getServiceAuthority() {
          return target.getPath().substring(1);
        }

        @Override
        public void start(Listener2 listener) {
          listener.onResult(
              ResolutionResult.newBuilder().setAddressesOrError(StatusOr.fromValue(groups)).build());
        }

        @Override
        public void shutdown() {}
      };
    }

    @Override
    public String getDefaultScheme() {
      return "list";
    }

    @Override
    protected boolean isAvailable() {
      return true;
    }

    @Override
    protected int priority() {
      return 0;
    }
  }
}
