package lastmile.example;

import com.google.protobuf.Any;
import com.google.protobuf.ByteString;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import com.google.rpc.Status;
import io.grpc.ManagedChannel;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.StreamObserver;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.Signature;
import java.security.spec.X509EncodedKeySpec;
import java.util.Base64;
import java.util.HexFormat;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import lastmile.v1.GetPublicKeyRequest;
import lastmile.v1.KeyUseGrpc;
import lastmile.v1.SignRequest;
import lastmile.v1.SignResponse;
import lastmile.v1.SignStreamRequest;
import lastmile.v1.SignStreamResponse;
import lastmile.v1.SignatureFormat;

/**
 * Signs with a Lastmile key, using only standard gRPC and Lastmile's .proto files.
 *
 * <pre>
 * java -jar target/client.jar INSTANCE TARGET sign KEY &lt; message
 * java -jar target/client.jar INSTANCE TARGET stream &lt; lines      each line: KEY MESSAGE
 * </pre>
 *
 * It uses the client profile that LASTMILE_AS names, by default `payments`.
 * `sign` verifies the DER signature with the public key and prints it
 * in hex. `stream` signs all lines over one SignStream and prints each outcome. A refusal is printed with its reason and
 * whether the key was used, and makes `sign` exit with code 1.
 */
public final class Client {
  private static final long DEADLINE_SECONDS = 10;

  private Client() {}

  public static void main(String[] args) throws Exception {
    String profile = System.getenv().getOrDefault("LASTMILE_AS", "payments");
    ManagedChannel channel = Broker.connect(Path.of(args[0]), profile, args[1]);
    int code = 0;
    try {
      if (args[2].equals("stream")) stream(KeyUseGrpc.newStub(channel));
      else sign(KeyUseGrpc.newBlockingStub(channel).withDeadlineAfter(DEADLINE_SECONDS, TimeUnit.SECONDS), args[3]);
    } catch (StatusRuntimeException refused) {
      System.err.println(explain(StatusProto.fromThrowable(refused)));
      // The reason for a failed handshake is at the end of the cause chain.
      for (Throwable cause = refused.getCause(); cause != null; cause = cause.getCause()) {
        System.err.println("  because: " + cause.getMessage());
      }
      code = 1;
    } finally {
      channel.shutdownNow().awaitTermination(5, TimeUnit.SECONDS);
    }
    System.exit(code);
  }

  private static SignRequest request(String key, ByteString message) {
    return SignRequest.newBuilder()
        .setKey(key)
        .setAlgorithm("ES256")
        .setMessage(message)
        .setSignatureFormat(SignatureFormat.SIGNATURE_FORMAT_DER)
        .build();
  }

  private static void sign(KeyUseGrpc.KeyUseBlockingStub broker, String key)
      throws IOException, GeneralSecurityException {
    ByteString message = ByteString.readFrom(System.in);
    SignResponse signed = broker.sign(request(key, message));
    // Passive, because a client that keeps no public key need not delay a rotation.
    GetPublicKeyRequest lookup =
        GetPublicKeyRequest.newBuilder().setKey(key).setVersion(signed.getVersion()).setPassive(true).build();
    String pem = broker.getPublicKey(lookup).getPem();
    byte[] spki = Base64.getMimeDecoder().decode(pem.replaceAll("-----[A-Z ]+-----", ""));
    Signature verifier = Signature.getInstance("SHA256withECDSA");
    verifier.initVerify(KeyFactory.getInstance("EC").generatePublic(new X509EncodedKeySpec(spki)));
    verifier.update(message.toByteArray());
    if (!verifier.verify(signed.getSignature().toByteArray())) {
      throw new GeneralSecurityException("the signature does not verify");
    }
    System.out.println(HexFormat.of().formatHex(signed.getSignature().toByteArray()));
    System.err.printf(
        "version %d, entry %d of %s%n",
        signed.getVersion(), signed.getLog().getLeafIndex(), signed.getLog().getOrigin());
  }

  /** Sends all lines at once and prints each outcome as it arrives. The request id is the line's index. */
  private static void stream(KeyUseGrpc.KeyUseStub broker) throws Exception {
    CompletableFuture<Void> over = new CompletableFuture<>();
    StreamObserver<SignStreamRequest> calls =
        broker
            .withDeadlineAfter(DEADLINE_SECONDS, TimeUnit.SECONDS)
            .signStream(
                new StreamObserver<>() {
                  @Override
                  public void onNext(SignStreamResponse answer) {
                    System.out.println(answer.getRequestId() + " " + outcome(answer));
                  }

                  @Override
                  public void onError(Throwable error) {
                    over.completeExceptionally(error);
                  }

                  @Override
                  public void onCompleted() {
                    over.complete(null);
                  }
                });
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    int number = 0;
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      String[] words = line.split(" ", 2);
      calls.onNext(
          SignStreamRequest.newBuilder()
              .setRequestId(Integer.toString(number++))
              .setSign(request(words[0], ByteString.copyFromUtf8(words[1])))
              .build());
    }
    calls.onCompleted();
    over.get(DEADLINE_SECONDS, TimeUnit.SECONDS);
  }

  private static String outcome(SignStreamResponse answer) {
    if (answer.hasError()) return explain(answer.getError());
    return HexFormat.of().formatHex(answer.getSigned().getSignature().toByteArray());
  }

  /** Formats an error with the broker's ErrorInfo, if it has one. */
  private static String explain(Status status) {
    for (Any detail : status.getDetailsList()) {
      if (!detail.is(ErrorInfo.class)) continue;
      try {
        ErrorInfo info = detail.unpack(ErrorInfo.class);
        String performed = info.getMetadataOrDefault("performed", "unknown");
        return "refused: " + info.getReason() + ", performed: " + performed + ": " + status.getMessage();
      } catch (InvalidProtocolBufferException malformed) {
        return "failed: malformed ErrorInfo: " + malformed.getMessage();
      }
    }
    return "failed: " + status.getMessage();
  }
}
