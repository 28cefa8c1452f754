/** Plays a scenario on the broker's request path in virtual time, and records what callers and operators see. */

import { vi } from 'vitest';
import { verifySignatureSync } from '../../../../broker/common/crypto/signature-verifier.ts';
import { Failure } from '../../../../broker/common/errors/failure.ts';
import { SELF_TEST_RETRY_MS } from '../../../../broker/keys/token-keys.ts';
import { TokenProbe } from '../../../../broker/keys/tokens/token-health.ts';
import { causeOf } from '../../../../broker/proto/causes.ts';
import type { Outage } from '../../../../broker/server/status/refused-workloads/failing-requests.ts';
import { sickTokenAlarms } from '../../../../broker/server/status/sick-tokens.ts';
import { UseMeter } from '../../../../hsm-adapters/supervisor/use-meter.ts';
import { callFor, KeyUseFixture, policyOf } from '../../../fakes/key-use/key-use-fixture.ts';
import { randomFrom } from '../../../fakes/runner/seed.ts';
import { type Material, makeMaterial } from '../../../fakes/tokens/fake-token-crypto.ts';
import { inTime } from '../../../fakes/tokens/half-working.ts';
import { type EndedRequest, outagesOf } from './outages.ts';
import { type Found, startReconciliation } from './reconcile.ts';
import { requestOf } from './requests.ts';
import { type Bypass, LOAD_MS, type Scenario, type Span, type Workload } from './scenario.ts';
import { TroubledDevice } from './troubled-device.ts';

/** Long enough for every retest after the last trouble. */
const CALM_MS = 75_000;
/** Long enough for the last answers. A crowded scenario ends with its trouble. */
const CROWDED_CALM_MS = 6000;
const WATCH_MS = 250;
const ALGORITHMS = { sign: 'Ed25519', aes: 'A256GCM', mac: 'HS256' };
const POLICY = `
version: 1
rules:
  - id: all
    workloads: ["spiffe://example.org/**"]
    keys: ["app/**"]
    operations: [sign, encrypt, decrypt, re-encrypt, mac, verify-mac, generate-data-key]
`;

/** `until` is the time of the answer. */
export interface Answer extends Span {
  readonly workload: Workload;
  /** `right`, `wrong`, or the reason of a failure. */
  readonly outcome: string;
}

export interface SeenAlarm {
  readonly at: number;
  readonly id: string;
  readonly about: readonly string[];
  readonly summary: string;
}

export interface History {
  readonly answers: Answer[];
  readonly alarms: SeenAlarm[];
  /** What `workloads-refused` reported, at the end of each round. */
  readonly outages: Outage[];
  /** When each token was quarantined. */
  readonly quarantines: Map<string, number>;
  /** When each token had no free session. */
  readonly full: Map<string, readonly Span[]>;
  /** The bypasses that took place. One through a worker needs a token that serves the key. */
  readonly bypasses: Bypass[];
  readonly findings: Found[];
  /** The token and key of each call that failed on its device, and of each audited attempt that did not succeed. */
  readonly failed: Record<Bypass['kind'], { readonly token: string; readonly key: string | undefined }[]>;
}

export async function play(scenario: Scenario): Promise<History> {
  vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'] });
  try {
    return await new Play(scenario).run();
  } finally {
    vi.useRealTimers();
  }
}

class Play {
  readonly #scenario: Scenario;
  readonly #fixture: KeyUseFixture;
  readonly #meter = new UseMeter();
  readonly #devices: TroubledDevice[];
  readonly #materials = new Map<string, Material>();
  readonly #keyNames = new Map<string | undefined, string>();
  readonly #ended: EndedRequest[] = [];
  readonly #history: History = {
    answers: [],
    alarms: [],
    outages: [],
    quarantines: new Map(),
    full: new Map(),
    bypasses: [],
    findings: [],
    failed: { 'around-the-broker': [], 'no-entry': [] },
  };
  #began = Number.POSITIVE_INFINITY;

  constructor(scenario: Scenario) {
    this.#scenario = scenario;
    this.#fixture = new KeyUseFixture(scenario.tokens.map(({ name }) => name));
    this.#fixture.policy = policyOf(POLICY);
    // A turn of the real event loop would take an arbitrary virtual time.
    this.#fixture.verifier.verify = async (input) => verifySignatureSync(input);
    this.#devices = this.#fixture.tokens.map((token, index) => {
      const device = new TroubledDevice(token, scenario.tokens[index]!, {
        troubles: scenario.troubles.filter((trouble) => trouble.token === token.name),
        random: randomFrom(scenario.seed + index + 1),
        now: () => this.#now(),
        keyOf: (ckaId) => this.#keyNames.get(ckaId),
        meter: this.#meter.of(token.info.serial),
      });
      this.#history.full.set(token.name, device.full);
      token.watch(({ state }) => {
        if (state === 'blocked') this.#history.quarantines.getOrInsert(token.name, this.#now());
      });
      return device;
    });
  }

  async run(): Promise<History> {
    const fixture = this.#fixture;
    await inTime(this.#createKeys());
    using reconciliation = await startReconciliation(fixture, this.#meter);
    for (const { uses } of this.#devices) uses.length = 0;
    this.#began = performance.now();
    const stopTimers = this.#startTimers();
    for (const [index, workload] of this.#scenario.workloads.entries()) this.#schedule(workload, index);
    for (const bypass of this.#scenario.bypasses) setTimeout(() => this.#plant(bypass), bypass.at);
    await vi.advanceTimersByTimeAsync(LOAD_MS + (this.#scenario.crowding ? CROWDED_CALM_MS : CALM_MS));
    stopTimers();
    while (fixture.tokens.some(({ inFlight }) => inFlight > 0)) await vi.advanceTimersByTimeAsync(5);
    this.#history.findings.push(...(await reconciliation.finish(this.#devices.map(({ uses }) => uses))));
    this.#listFailedCalls();
    this.#history.outages.push(...outagesOf(this.#ended));
    await inTime(fixture.close());
    return this.#history;
  }

  #now(): number {
    return performance.now() - this.#began;
  }

  async #createKeys(): Promise<void> {
    for (const { name, kind, tokens } of this.#scenario.keys) {
      for (const token of this.#fixture.tokens)
        token.makeMaterial = (spec) => this.#materials.getOrInsertComputed(name, () => makeMaterial(spec));
      const { objects } = await this.#fixture.create(name, ALGORITHMS[kind], { tokens });
      for (const { ckaId } of objects) this.#keyNames.set(ckaId, name);
    }
  }

  /** Starts the broker's periodic work, and an operator who watches the alarms. */
  #startTimers(): () => void {
    const { tokens, pool, keys } = this.#fixture;
    const probe = new TokenProbe(
      tokens,
      (token) => pool.health(token),
      () => pool.pump(),
    );
    const retests = setInterval(() => {
      keys.retrySelfTests();
      void pool.marks.tick();
    }, SELF_TEST_RETRY_MS);
    const watch = setInterval(() => {
      for (const { id, about, summary } of sickTokenAlarms(this.#fixture))
        this.#history.alarms.push({ at: this.#now(), id, about, summary });
    }, WATCH_MS);
    return () => {
      probe.close();
      clearInterval(retests);
      clearInterval(watch);
    };
  }

  #schedule(workload: Workload, index: number): void {
    const random = randomFrom(this.#scenario.seed - index - 1);
    const request = requestOf(this.#fixture.keyUse, workload, this.#materials.get(workload.key)!);
    const send = async (): Promise<void> => {
      const from = this.#now();
      const answer = { workload, from, until: Number.POSITIVE_INFINITY, outcome: 'unanswered' };
      this.#history.answers.push(answer);
      const call = callFor(workload.deadlineMs);
      let asked: EndedRequest['asked'];
      let failure: Failure | undefined;
      call.onTokenWork = (operation) => {
        asked ??= { at: this.#now(), operation };
      };
      answer.outcome = await request(call).then(
        (isRight) => (isRight ? 'right' : 'wrong'),
        (error: unknown) => {
          if (!(error instanceof Failure)) return String(error);
          failure = error;
          return error.reason;
        },
      );
      answer.until = this.#now();
      const elapsedMs = answer.until - from;
      this.#ended.push({
        workload: workload.name,
        reason: failure?.reason,
        cause: failure && causeOf(failure),
        isCancelled: elapsedMs > workload.deadlineMs,
        timeMs: workload.deadlineMs,
        elapsedMs,
        asked,
        until: answer.until,
      });
    };
    const next = (count: number): void => {
      const at = Math.round(workload.from + ((count + random()) * 1000) / workload.rate);
      if (at >= workload.until) return;
      setTimeout(() => {
        void send();
        next(count + 1);
      }, at - this.#now());
    };
    next(0);
  }

  #plant(bypass: Bypass): void {
    const { tokens, catalog, keys } = this.#fixture;
    const index = tokens.findIndex(({ name }) => name === bypass.token);
    const token = tokens[index]!;
    const version = catalog.find(bypass.key, 1)!;
    if (bypass.kind === 'around-the-broker') {
      const { ckaId } = version.objects.find(({ tokenSerial }) => tokenSerial === token.info.serial)!;
      this.#devices[index]!.uses.push(ckaId);
    } else {
      const object = keys.bindings(version.id).find((binding) => binding.token === token)?.object;
      if (object === undefined || token.state !== 'ready') return;
      const data = Buffer.alloc(32);
      const context = { deadline: performance.now() + 10_000 };
      const used =
        version.purpose === 'encrypt'
          ? token.encrypt(object, data, data, context)
          : token.sign({ object, algorithm: version.algorithms[0]!, data }, context);
      used.catch(() => undefined);
    }
    this.#history.bypasses.push(bypass);
  }

  #listFailedCalls(): void {
    const fixture = this.#fixture;
    const { failed } = this.#history;
    for (const [index, { name }] of fixture.tokens.entries())
      for (const ckaId of this.#devices[index]!.lost)
        failed['around-the-broker'].push({ token: name, key: this.#keyNames.get(ckaId) });
    for (const { key, attempts = [] } of fixture.log.uses)
      for (const { token, outcome } of attempts)
        if (outcome !== 'ok') failed['no-entry'].push({ token: fixture.tokenOf(token).name, key });
  }
}
