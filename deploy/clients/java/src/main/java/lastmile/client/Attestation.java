package lastmile.client;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import io.grpc.Deadline;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.util.HexFormat;
import java.util.List;
import java.util.StringJoiner;
import lastmile.v1.AttestRequest;
import lastmile.v1.AttestResponse;
import lastmile.v1.Evidence;
import lastmile.v1.GetChallengeRequest;
import lastmile.v1.GetChallengeResponse;

/** Performs one attestation: fetches a challenge, then sends the tokens on the same connection. */
final class Attestation {
  private static final long TIMEOUT_SECONDS = 15;

  private Attestation() {}

  static AttestResponse exchange(Connection connection, List<TokenFile> tokens) {
    Deadline deadline = Deadline.after(TIMEOUT_SECONDS, SECONDS);
    var request = AttestRequest.newBuilder();
    for (TokenFile token : tokens) {
      request
          .addEvidenceBuilder()
          .setKind(token.kind())
          .setContent(ByteString.copyFromUtf8(token.read()));
    }
    var empty = GetChallengeRequest.getDefaultInstance();
    request.setChallenge(
        call(connection, empty, GetChallengeResponse.class, deadline).getChallenge());
    try {
      request.setKeySignature(ByteString.copyFrom(connection.svid.sign(signingInput(request))));
    } catch (GeneralSecurityException failure) {
      throw LastmileException.unsent(
          Reasons.SVID_INVALID, "the workload's key cannot sign", failure);
    }
    AttestResponse response = call(connection, request.build(), AttestResponse.class, deadline);
    if (!response.getCredential().matches("[!-~]{1,8192}")) {
      throw LastmileException.unsent(
          Reasons.PROTOCOL_MISMATCH, "the Attest response has no credential");
    }
    return response;
  }

  private static <R extends Message> R call(
      Connection connection, Message request, Class<R> responseType, Deadline deadline) {
    return connection.call(Methods.ATTESTATION.find(request, responseType), request, deadline);
  }

  /** See {@code key_signature} in attestation.proto. */
  private static byte[] signingInput(AttestRequest.Builder request)
      throws GeneralSecurityException {
    HexFormat hex = HexFormat.of();
    StringJoiner lines = new StringJoiner("\n");
    lines
        .add("lastmile-attest-v1")
        .add(hex.formatHex(request.getChallenge().toByteArray()))
        .add("certificate");
    for (Evidence item : request.getEvidenceList()) {
      byte[] digest = MessageDigest.getInstance("SHA-256").digest(item.getContent().toByteArray());
      lines.add(item.getKind() + " " + hex.formatHex(digest));
    }
    return lines.toString().getBytes(UTF_8);
  }
}
