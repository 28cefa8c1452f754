package services;

import java.lang.management.ManagementFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.SecureRandom;
import java.security.Signature;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.Callable;
import javax.crypto.Cipher;
import javax.crypto.KeyGenerator;
import javax.crypto.Mac;
import javax.crypto.SecretKey;
import javax.crypto.spec.GCMParameterSpec;
import lastmile.client.LastmileClient;

/** Repeats one job with the library, or with the JDK's own cryptography. See service.ts. */
final class Service {
  private static final String SIGNING = "payments/jwt";
  private static final String DATA = "payments/data";

  private final SecureRandom random = new SecureRandom();
  private final SecretKey secret = KeyGenerator.getInstance("AES").generateKey();
  private final Cipher gcm = Cipher.getInstance("AES/GCM/NoPadding");
  private final Mac hmac = Mac.getInstance("HmacSHA256");
  private final Signature ecdsa = Signature.getInstance("SHA256withECDSA");
  private final KeyPair pair;
  private final LastmileClient client;
  private final byte[] message;

  private Service(LastmileClient client, int bytes) throws Exception {
    this.client = client;
    message = new byte[bytes];
    KeyPairGenerator generator = KeyPairGenerator.getInstance("EC");
    generator.initialize(256);
    pair = generator.generateKeyPair();
    hmac.init(secret);
  }

  static void main(String[] args) throws Exception {
    int count = Integer.parseInt(args[1]);
    int bytes = Integer.parseInt(args[2]);
    if (args[0].startsWith("plain-")) {
      new Service(null, bytes).repeat(args[0], count);
      return;
    }
    var builder =
        LastmileClient.builder().profile("payments").defaultDeadline(Duration.ofSeconds(28));
    if (args[0].equals("seal-cached")) {
      builder.dataKeyCache(Duration.ofMinutes(10), 10_000);
    }
    try (LastmileClient client = builder.connect()) {
      new Service(client, bytes).repeat(args[0], count);
    }
  }

  private void repeat(String name, int count) throws Exception {
    Callable<?> once = job(name);
    once.call();
    long before = cpuNanos();
    for (int done = 0; done < count; done++) {
      once.call();
    }
    System.err.println("cpu_ms " + (cpuNanos() - before) / 1e6);
  }

  /** Leaves out the JVM's own threads, whose compiling would swamp so short a run. */
  private static long cpuNanos() {
    var threads = ManagementFactory.getThreadMXBean();
    return Arrays.stream(threads.getAllThreadIds()).map(threads::getThreadCpuTime).sum();
  }

  private Callable<?> job(String name) throws Exception {
    byte[] signature =
        name.equals("verify") ? client.sign(SIGNING, message).signature() : plainSign();
    return switch (name) {
      case "sign" -> () -> client.sign(SIGNING, message);
      case "verify" -> () -> client.verify(SIGNING, message, signature);
      case "sign-jwt" ->
          () -> client.signJwt("payments/statements", "{\"aud\":\"bank\"}", Duration.ofMinutes(1));
      case "mac" -> () -> client.mac("payments/webhook", message);
      case "encrypt" ->
          () -> check(client.decrypt(DATA, client.encrypt(DATA, message).ciphertext()).plaintext());
      case "seal", "seal-cached" ->
          () -> check(client.open(DATA, client.seal(DATA, message).ciphertext()).plaintext());
      case "plain-sign" -> this::plainSign;
      case "plain-verify" -> () -> plainVerify(signature);
      case "plain-mac" -> () -> hmac.doFinal(message);
      case "plain-encrypt" -> this::plainEncrypt;
      default -> throw new IllegalArgumentException(name);
    };
  }

  private byte[] check(byte[] plaintext) {
    if (!Arrays.equals(message, plaintext)) {
      throw new IllegalStateException("the plaintext differs");
    }
    return plaintext;
  }

  private byte[] plainSign() throws Exception {
    ecdsa.initSign(pair.getPrivate());
    ecdsa.update(message);
    return ecdsa.sign();
  }

  private boolean plainVerify(byte[] signature) throws Exception {
    ecdsa.initVerify(pair.getPublic());
    ecdsa.update(message);
    return ecdsa.verify(signature);
  }

  private byte[] plainEncrypt() throws Exception {
    byte[] iv = new byte[12];
    random.nextBytes(iv);
    gcm.init(Cipher.ENCRYPT_MODE, secret, new GCMParameterSpec(128, iv));
    byte[] ciphertext = gcm.doFinal(message);
    gcm.init(Cipher.DECRYPT_MODE, secret, new GCMParameterSpec(128, iv));
    return check(gcm.doFinal(ciphertext));
  }
}
