import java.net.URI;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.springframework.vault.VaultException;
import org.springframework.vault.authentication.*;
import org.springframework.vault.client.*;
import org.springframework.vault.core.VaultTemplate;
import org.springframework.vault.support.*;
import org.springframework.web.client.HttpStatusCodeException;
import tools.jackson.databind.ObjectMapper;

/** Makes Spring Vault's Transit calls to VAULT_ADDR, and prints each result or error status as JSON. */
public class SpringCalls {
  static final ObjectMapper JSON = new ObjectMapper();

  static void call(String name, Supplier<Object> method) throws Exception {
    Object result;
    try {
      result = Map.of("data", method.get());
    } catch (VaultException error) {
      if (!(error.getCause() instanceof HttpStatusCodeException cause)) throw error;
      result = Map.of("status", cause.getStatusCode().value());
    }
    System.out.println(JSON.writeValueAsString(List.of(name, result)));
  }

  public static void main(String[] args) throws Exception {
    var endpoint = VaultEndpoint.from(URI.create(System.getenv("VAULT_ADDR")));
    var token = new TokenAuthentication(System.getenv("VAULT_TOKEN"));
    var transit = new VaultTemplate(endpoint, token).opsForTransit();
    var login = new LoginTokenAdapter(token, RestTemplateBuilder.builder().endpoint(endpoint).build());
    var hi = Plaintext.of("hi");

    call("check the token", () -> ((LoginToken) login.login()).isRenewable());
    call("list keys", () -> transit.getKeys().contains("data"));
    call("create an existing key", () -> { transit.createKey("data"); return true; });
    var key = transit.getKey("data");
    call("read a key", () -> List.of(key.getType(), key.getLatestVersion(), key.getMinDecryptionVersion(), key.getKeys().keySet()));
    for (var text : List.of("", "hi"))
      call("decrypt", () -> transit.decrypt("data", transit.rewrap("data", transit.encrypt("data", text))));
    call("decrypt", () -> transit.decrypt("data", transit.encrypt("data", hi)).asString());
    call("derive a key", () -> transit.encrypt("data", new byte[1], VaultTransitContext.fromContext(new byte[1])));

    var sealed = transit.encrypt("data", List.of(hi, Plaintext.of(""))).stream().map(each -> each.get()).toList();
    var rewrapped = transit.rewrap("data", sealed).stream().map(each -> each.get()).toList();
    call("decrypt a batch", () -> transit.decrypt("data", rewrapped).stream().map(each -> each.getAsString()).toList());
    var mixed = List.of(sealed.get(0), Ciphertext.of("x"));
    call("decrypt a batch with a bad item", () -> transit.decrypt("data", mixed).stream().map(each -> each.isSuccessful()).toList());
    call("rewrap a batch", () -> transit.rewrap("data", mixed).stream().map(each -> each.isSuccessful()).toList());

    for (var name : List.of("ec", "rsa")) {
      call("verify", () -> transit.verify(name, hi, transit.sign(name, hi)));
      call("verify another message", () -> transit.verify(name, Plaintext.of("no"), transit.sign(name, hi)));
    }
    var request = VaultSignatureVerificationRequest.create(hi, transit.getHmac("mac", hi));
    call("verify an HMAC", () -> transit.verify("mac", request).isValid());
    call("manage keys", () -> { transit.createKey("spring"); return true; });
  }
}
