import com.nimbusds.jose.crypto.Ed25519Verifier;
import com.nimbusds.jose.jwk.JWKSet;
import com.nimbusds.jwt.SignedJWT;
import java.time.Instant;
import lastmile.client.LastmileClient;

/** Signs a finished payload with an Ed25519 key, and verifies it as the manual says. */
public class FinishedPayload {
  public static void main(String[] args) throws Exception {
    long now = Instant.now().getEpochSecond();
    String payload = "{\"jti\":\"mine\",\"iat\":%d,\"exp\":%d}".formatted(now, now + 600);
    try (var lastmile = LastmileClient.connect("payments")) {
      var jwt = SignedJWT.parse(lastmile.signJwtPayload("tokens/edwards", payload).jwt());
      var keys = JWKSet.parse(lastmile.getKeySet("tokens/edwards"));
      var key = keys.getKeyByKeyId(jwt.getHeader().getKeyID()).toOctetKeyPair();
      boolean isValid = jwt.verify(new Ed25519Verifier(key));
      System.out.println(isValid + " " + jwt.getJWTClaimsSet().getJWTID());
    }
  }
}
