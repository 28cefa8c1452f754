package lastmile.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.MINUTES;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.Gson;
import com.google.protobuf.ByteString;
import io.grpc.Deadline;
import io.grpc.Server;
import io.grpc.Status;
import io.grpc.stub.StreamObserver;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import lastmile.client.DataKeyCache.Key;
import lastmile.client.DataKeyCache.Moment;
import lastmile.v1.DecryptRequest;
import lastmile.v1.DecryptResponse;
import lastmile.v1.GenerateDataKeyRequest;
import lastmile.v1.GenerateDataKeyResponse;
import lastmile.v1.KeyUseGrpc;
import lastmile.v1.ListKeysRequest;
import lastmile.v1.ListKeysResponse;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

@Timeout(value = 5, unit = MINUTES)
class DataKeyCacheTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final byte[] DATA = {1};
  private static final String OK = "ok";

  private final CacheBroker broker = new CacheBroker();
  private final List<byte[]> sealed = new CopyOnWriteArrayList<>();
  private volatile Moment now = new Moment(0, 0);

  record CaseFile(List<Case> cases) {}

  record Case(String name, List<Step> steps) {
    @Override
    public String toString() {
      return name;
    }
  }

  /** The file of the cases explains the fields. */
  record Step(
      String broker,
      Long monotonicMs,
      Long wallMs,
      boolean close,
      String call,
      int times,
      boolean atOnce,
      boolean rows,
      String key,
      Map<String, String> encryptionContext,
      String ticket,
      boolean waitForApproval,
      int value,
      Integer envelopeVersion,
      String error,
      int requests,
      Integer shared) {
    Option[] options(int row) {
      var pairs = rows ? Map.of("row", String.valueOf(row)) : encryptionContext;
      List<Option> options = new ArrayList<>();
      options.add(Option.encryptionContext(Objects.requireNonNullElse(pairs, Map.of())));
      options.add(Option.ticket(Objects.requireNonNullElse(ticket, "")));
      // Each call has its own, which must not keep it from sharing a key.
      options.add(Option.requestId("%16d".formatted(row).getBytes()));
      if (waitForApproval) {
        options.add(Option.waitForApproval());
      }
      return options.toArray(Option[]::new);
    }
  }

  /** Wraps a key by putting a header before it. */
  private static final class CacheBroker extends KeyUseGrpc.KeyUseImplBase {
    static final ByteString HEADER = ByteString.copyFromUtf8("LMc1\0\0\1");

    final AtomicInteger requests = new AtomicInteger();
    final AtomicInteger shared = new AtomicInteger();
    final Random random = new Random(1);
    volatile String mode = "plain";

    @Override
    public void listKeys(ListKeysRequest request, StreamObserver<ListKeysResponse> response) {
      var list = ListKeysResponse.newBuilder();
      list.addKeysBuilder().setKey(request.getKeys(0));
      response.onNext(list.build());
      response.onCompleted();
    }

    @Override
    public void generateDataKey(
        GenerateDataKeyRequest request, StreamObserver<GenerateDataKeyResponse> response) {
      shared.addAndGet(request.getShared() ? 1 : 0);
      byte[] key = new byte[request.getLength()];
      random.nextBytes(key);
      answer(
          response,
          GenerateDataKeyResponse.newBuilder()
              .setPlaintext(ByteString.copyFrom(key))
              .setWrapped(HEADER.concat(ByteString.copyFrom(key)))
              .setShared(request.getShared() && !mode.equals("quorum"))
              .setCacheable(request.getShared() && mode.equals("plain"))
              .setEncryptionContextBound(true)
              .build());
    }

    @Override
    public void decrypt(DecryptRequest request, StreamObserver<DecryptResponse> response) {
      answer(
          response,
          DecryptResponse.newBuilder()
              .setPlaintext(request.getCiphertext().substring(HEADER.size()))
              .setCacheable(mode.equals("plain"))
              .setEncryptionContextBound(true)
              .build());
    }

    private <R> void answer(StreamObserver<R> response, R result) {
      requests.incrementAndGet();
      if (mode.equals(Reasons.POLICY_DENIED)) {
        response.onError(Loopback.refusal(Status.Code.PERMISSION_DENIED, mode));
        return;
      }
      response.onNext(result);
      response.onCompleted();
    }
  }

  static List<Case> cases() throws Exception {
    return new Gson()
        .fromJson(Text.read(Path.of("../data-key-cache.json")), CaseFile.class)
        .cases();
  }

  @ParameterizedTest
  @MethodSource("cases")
  void followsTheCasesOfAllClients(Case each) throws Exception {
    Svid root = Issuer.of(null).ca();
    Server server = Loopback.serve(root, Issuer.BROKER, broker);
    var builder = Loopback.client(root, server).allowAesEnvelopeV3();
    try (var client = builder.dataKeyCache(HOUR, 4, () -> now).connect()) {
      for (Step step : each.steps()) {
        prepare(client, step);
        check(client, step);
      }
    } finally {
      server.shutdownNow();
    }
  }

  private void prepare(LastmileClient client, Step step) {
    broker.mode = Objects.requireNonNullElse(step.broker(), broker.mode);
    if (step.monotonicMs() != null) {
      now = new Moment(MILLISECONDS.toNanos(step.monotonicMs()), now.wallMillis());
    }
    if (step.wallMs() != null) {
      now = new Moment(now.monotonicNanos(), step.wallMs());
    }
    if (step.close()) {
      client.close();
    }
  }

  private void check(LastmileClient client, Step step) throws Exception {
    var calls =
        IntStream.range(0, step.times())
            .<Callable<String>>mapToObj(row -> () -> outcome(() -> call(client, step, row)));
    try (var threads = Executors.newFixedThreadPool(step.atOnce() ? step.times() : 1)) {
      for (var outcome : threads.invokeAll(calls.toList())) {
        assertEquals(Objects.requireNonNullElse(step.error(), OK), outcome.get(), step::toString);
      }
    }
    assertEquals(step.requests(), broker.requests.getAndSet(0), step::toString);
    int shared = broker.shared.getAndSet(0);
    if (step.shared() != null) {
      assertEquals(step.shared(), shared, step::toString);
    }
  }

  private void call(LastmileClient client, Step step, int row) {
    String key = Objects.requireNonNullElse(step.key(), "k");
    if (step.call().equals("seal")) {
      sealed.add(client.seal(key, DATA, step.options(row)).ciphertext());
      return;
    }
    byte[] value = sealed.get(step.value()).clone();
    value[Formats.ENVELOPE_PREFIX.length()] =
        (byte) ('0' + Objects.requireNonNullElse(step.envelopeVersion(), 4));
    assertArrayEquals(DATA, client.open(key, value, step.options(row)).plaintext());
  }

  private static String outcome(Runnable call) {
    try {
      call.run();
      return OK;
    } catch (LastmileException error) {
      return error.reason();
    }
  }

  private static Key newKey() {
    return new Key(DATA.clone(), ByteString.EMPTY, 4, 1, true);
  }

  private static Key get(DataKeyCache cache, DataKeyCache.Fetcher fetcher) {
    return cache.get("scope", Deadline.after(5, MINUTES), fetcher);
  }

  /** Returns what a call does that waits for the first call's request. */
  private List<String> join(Supplier<Key> first) throws Exception {
    var cache = new DataKeyCache(HOUR, 2, () -> now);
    List<String> events = new ArrayList<>();
    DataKeyCache.Fetcher own =
        share -> {
          events.add(share ? "shared request" : "single request");
          return newKey();
        };
    var second =
        new FutureTask<>(() -> outcome(() -> assertArrayEquals(DATA, get(cache, own).plaintext())));
    DataKeyCache.Fetcher onceJoined =
        _ -> {
          Thread waiting = Thread.ofPlatform().start(second);
          while (waiting.getState() != Thread.State.TIMED_WAITING && waiting.isAlive()) {
            Thread.yield();
          }
          return first.get();
        };
    outcome(() -> get(cache, onceJoined));
    events.add(second.get());
    return events;
  }

  private static Supplier<Key> failing(String reason) {
    return () -> {
      throw LastmileException.unsent(reason, "");
    };
  }

  @Test
  void waitingCallGetsTheKeyOrTheRefusal() throws Exception {
    assertEquals(List.of(OK), join(DataKeyCacheTest::newKey));
    assertEquals(List.of(Reasons.POLICY_DENIED), join(failing(Reasons.POLICY_DENIED)));
  }

  @Test
  void waitingCallOutlivesTheFirstCallsDeadlineOrInterruption() throws Exception {
    assertEquals(List.of("shared request", OK), join(failing(Reasons.DEADLINE_EXCEEDED)));
    assertEquals(List.of("shared request", OK), join(failing(Reasons.CANCELLED)));
  }

  @Test
  void waitingCallTakesNoKeyThatCameLate() throws Exception {
    Supplier<Key> late =
        () -> {
          now = new Moment(HOUR.toNanos(), 0);
          return newKey();
        };
    assertEquals(List.of("single request", OK), join(late));
  }

  @Test
  void waitingCallKeepsToItsOwnDeadlineAndInterruption() {
    var cache = new DataKeyCache(HOUR, 4, () -> now);
    DataKeyCache.Fetcher impatient = _ -> cache.get("scope", Deadline.after(0, MINUTES), null);
    assertEquals(Reasons.DEADLINE_EXCEEDED, outcome(() -> get(cache, impatient)));
    get(cache, _ -> newKey());
    Thread.currentThread().interrupt();
    assertEquals(Reasons.CANCELLED, outcome(() -> get(cache, null)));
    assertTrue(Thread.interrupted());
  }

  @Test
  void wipesKeysThatAreUsedUpOrClosed() {
    var cache = new DataKeyCache(HOUR, 2, () -> now);
    for (Runnable leave : List.<Runnable>of(() -> get(cache, null), cache::close)) {
      Key kept = newKey();
      Arrays.fill(get(cache, _ -> kept).plaintext(), (byte) 0);
      assertArrayEquals(DATA, kept.plaintext());
      leave.run();
      assertArrayEquals(new byte[1], kept.plaintext());
    }
  }

  @Test
  void wipesAnExpiredKeyEvenIfNoCallFollows() throws Exception {
    Key kept = newKey();
    get(new DataKeyCache(Duration.ofMillis(1), 2, () -> now), _ -> kept);
    while (kept.plaintext()[0] != 0) {
      Thread.sleep(1);
    }
  }

  @Test
  void needsBothLimits() {
    var builder = LastmileClient.builder();
    assertEquals(Reasons.REQUEST_INVALID, outcome(() -> builder.dataKeyCache(Duration.ZERO, 1)));
    assertEquals(Reasons.REQUEST_INVALID, outcome(() -> builder.dataKeyCache(HOUR, 0)));
  }
}
