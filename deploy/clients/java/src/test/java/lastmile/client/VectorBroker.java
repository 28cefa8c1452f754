package lastmile.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.protobuf.ByteString;
import io.grpc.Status;
import io.grpc.stub.StreamObserver;
import java.nio.ByteBuffer;
import java.security.KeyFactory;
import java.security.spec.MGF1ParameterSpec;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import javax.crypto.Cipher;
import javax.crypto.spec.GCMParameterSpec;
import javax.crypto.spec.OAEPParameterSpec;
import javax.crypto.spec.PSource;
import javax.crypto.spec.SecretKeySpec;
import lastmile.v1.DecryptRequest;
import lastmile.v1.DecryptResponse;
import lastmile.v1.GenerateDataKeyRequest;
import lastmile.v1.GenerateDataKeyResponse;
import lastmile.v1.KeyUseGrpc;
import lastmile.v1.ListKeysRequest;
import lastmile.v1.ListKeysResponse;
import lastmile.v1.ReEncryptRequest;
import lastmile.v1.ReEncryptResponse;

/** A fake broker that decrypts with the keys of the published test vectors. */
final class VectorBroker extends KeyUseGrpc.KeyUseImplBase {
  record Key(String name, String key) {}

  private final List<Key> keys;

  /** The envelope whose wrapped key answers GenerateDataKey and ReEncrypt. */
  volatile Envelope source;

  volatile ByteString dataKey;

  /** The last request of its method. */
  volatile ReEncryptRequest reEncrypted;

  /** The reason with which the broker refuses a ciphertext, or a data key if it has none. */
  volatile String reason = Reasons.CIPHERTEXT_REJECTED;

  VectorBroker(List<Key> keys) {
    this.keys = keys;
  }

  @Override
  public void decrypt(DecryptRequest request, StreamObserver<DecryptResponse> response) {
    answer(
        response,
        () -> {
          var plaintext =
              unwrap(
                  request.getCiphertext(),
                  request.getEncryptionContextMap(),
                  request.getAssociatedData());
          return DecryptResponse.newBuilder()
              .setPlaintext(plaintext)
              .setEncryptionContextBound(true)
              .build();
        });
  }

  @Override
  public void reEncrypt(ReEncryptRequest request, StreamObserver<ReEncryptResponse> response) {
    reEncrypted = request;
    answer(
        response,
        () -> {
          unwrap(
              request.getCiphertext(),
              request.getEncryptionContextMap(),
              request.getAssociatedData());
          return ReEncryptResponse.newBuilder()
              .setCiphertext(source.wrapped())
              .setEncryptionContextBound(true)
              .build();
        });
  }

  @Override
  public void listKeys(ListKeysRequest request, StreamObserver<ListKeysResponse> response) {
    var list = ListKeysResponse.newBuilder();
    list.addKeysBuilder()
        .setKey(request.getKeys(0))
        .addAlgorithms(Formats.isRsa(source.wrapped()) ? "RSA-OAEP-256" : "A256GCM");
    answer(response, list::build);
  }

  @Override
  public void generateDataKey(
      GenerateDataKeyRequest request, StreamObserver<GenerateDataKeyResponse> response) {
    if (Formats.isRsa(source.wrapped()) && !request.getAssociatedData().isEmpty()) {
      response.onError(Loopback.refusal(Status.Code.INVALID_ARGUMENT, Reasons.REQUEST_INVALID));
      return;
    }
    answer(
        response,
        () ->
            GenerateDataKeyResponse.newBuilder()
                .setWrapped(source.wrapped())
                .setPlaintext(dataKey)
                .build());
  }

  private <R> void answer(StreamObserver<R> response, Callable<R> result) {
    try {
      response.onNext(result.call());
      response.onCompleted();
    } catch (Exception rejected) {
      response.onError(Loopback.refusal(Status.Code.INVALID_ARGUMENT, reason));
    }
  }

  ByteString unwrap(ByteString input, Map<String, String> context, ByteString data)
      throws Exception {
    int bodyAt = 6 + input.asReadOnlyByteBuffer().getShort(4);
    String name = input.substring(11, bodyAt).toStringUtf8();
    byte[] key =
        HexFormat.of()
            .parseHex(
                keys.stream().filter(one -> one.name().equals(name)).findAny().orElseThrow().key());
    byte[] body = input.substring(bodyAt).toByteArray();
    if (Formats.isRsa(input) && context.isEmpty() && data.isEmpty()) {
      Cipher rsa = Cipher.getInstance("RSA/ECB/OAEPPadding");
      var padding =
          new OAEPParameterSpec(
              "SHA-256", "MGF1", MGF1ParameterSpec.SHA256, PSource.PSpecified.DEFAULT);
      rsa.init(
          Cipher.DECRYPT_MODE,
          KeyFactory.getInstance("RSA").generatePrivate(new PKCS8EncodedKeySpec(key)),
          padding);
      return ByteString.copyFrom(rsa.doFinal(body));
    }
    Cipher aes = Cipher.getInstance("AES/GCM/NoPadding");
    aes.init(
        Cipher.DECRYPT_MODE, new SecretKeySpec(key, "AES"), new GCMParameterSpec(128, body, 0, 12));
    aes.updateAAD((context.isEmpty() ? "lastmile-ct-v1" : "lastmile-ct-v2").getBytes(UTF_8));
    aes.updateAAD(input.substring(4, bodyAt).toByteArray());
    if (!context.isEmpty()) {
      byte[] json = new Gson().toJson(new TreeMap<>(context)).getBytes(UTF_8);
      aes.updateAAD(
          ByteBuffer.allocate(2 + json.length).putShort((short) json.length).put(json).array());
    }
    aes.updateAAD(data.toByteArray());
    return ByteString.copyFrom(aes.doFinal(body, 12, body.length - 12));
  }
}
