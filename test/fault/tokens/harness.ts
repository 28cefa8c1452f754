import { createPublicKey, verify } from 'node:crypto';
import { rmSync } from 'node:fs';
import { KeyUse } from '../../../broker/api/workload/key-use.ts';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import type { Caller } from '../../../broker/identity/caller.ts';
import { KeyAdministration } from '../../../broker/keys/key-administration.ts';
import type { KeyCatalog, KeyVersion } from '../../../broker/keys/key-catalog.ts';
import { KeyPools } from '../../../broker/keys/pools/key-pools.ts';
import { SELF_TEST_RETRY_MS, TokenKeys } from '../../../broker/keys/token-keys.ts';
import { TokenMarks } from '../../../broker/keys/tokens/token-marks.ts';
import { TokenPool } from '../../../broker/keys/tokens/token-pool.ts';
import { PIPELINING } from '../../../broker/keys/tokens/token-ranking.ts';
import { TypedKeys } from '../../../broker/keys/typed-keys.ts';
import { Enforcer } from '../../../broker/keyuse/enforcement/enforcer.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import type { TokenAdapter, TokenConfig } from '../../../hsm-adapters/adapter.ts';
import { SupervisedChild } from '../../../hsm-adapters/processes/child-process.ts';
import type { ChildUser } from '../../../hsm-adapters/processes/child-side.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import type { UseMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import { FakeLog } from '../../fakes/audit/fake-log.ts';
import {
  catalogIn,
  consumersIn,
  encryptionsIn,
  freezesIn,
  minDecryptIn,
} from '../../fakes/cluster/stores.ts';
import { inlineVerifier } from '../../fakes/key-use/inline-verifier.ts';
import {
  callerOf,
  callFor,
  POLICY,
  policyOf,
  requestsIn,
  withoutLimits,
} from '../../fakes/key-use/key-use-fixture.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { FakeLedger } from '../../fakes/tokens/fake-token-worker.ts';
import { MODULE, makeDirectory, makeToken, type SoftToken } from '../../integration/pkcs11/soft-token.ts';

export interface FaultySettings {
  readonly profile?: string;
  readonly overrides?: object;
  readonly tokens?: readonly string[];
  readonly sessions?: number;
  readonly hangLimitMs?: number;
  /** YAML; by default every use of app/** is allowed to `API`. */
  readonly policy?: string;
}

export interface FaultyToken {
  readonly adapter: TokenAdapter;
  readonly module: FaultyCryptoki;
  readonly soft: SoftToken;
}

/** The result of one call. */
export interface Outcome {
  readonly message: Buffer;
  readonly signature: Uint8Array | undefined;
  readonly failure: Failure | undefined;
  /** The response came long after the deadline. */
  readonly isLate: boolean;
}

/** The tolerance after a deadline, because the machine also runs other tests. */
const LATE_MS = 1500;

/** Key names and their algorithms. */
type Keys = readonly (readonly [key: string, algorithm: string])[];

/** Wires up key use as the broker does, over a test's tokens. The in-memory audit log shows every attempt. */
export class KeyUseUnderLoad {
  readonly adapters: readonly TokenAdapter[];
  readonly lines: string[];
  readonly log = new FakeLog();
  readonly store: StateStore;
  readonly keys: TokenKeys;
  readonly pool: TokenPool;
  readonly keyUse: KeyUse;
  readonly administration: KeyAdministration;
  readonly #catalog: KeyCatalog;
  readonly #verifier = inlineVerifier();
  readonly #proving: NodeJS.Timeout;

  constructor(
    adapters: readonly TokenAdapter[],
    lines: string[],
    {
      policy: policyText = POLICY,
      store = new StateStore(':memory:'),
    }: { policy?: string | undefined; store?: StateStore } = {},
  ) {
    this.store = store;
    this.adapters = adapters;
    this.lines = lines;
    const log = (level: string, message: string, fields?: object): void => {
      this.lines.push(`${level} ${message} ${JSON.stringify(fields ?? {})}`);
    };
    this.#catalog = catalogIn(this.store);
    const freezes = freezesIn(this.store);
    let whenChanged: (() => void) | undefined;
    const encryptions = encryptionsIn(this.store);
    this.keys = new TokenKeys({
      tokens: adapters,
      catalog: this.#catalog,
      audit: this.log,
      origin: this.log.origin,
      encryptions,
      log,
      onChange: () => whenChanged?.(),
    });
    this.pool = new TokenPool(
      this.keys,
      freezes,
      new TokenMarks({
        keys: this.keys,
        catalog: this.#catalog,
        encryptions,
        audit: this.log,
        origin: this.log.origin,
        log,
      }),
    );
    this.#proving = setInterval(() => void this.tick(), SELF_TEST_RETRY_MS);
    whenChanged = () => this.pool.pump();
    this.administration = new KeyAdministration(this.#catalog, this.keys, encryptions, 'lastmile/log');
    const policy = policyOf(policyText);
    this.keyUse = new KeyUse({
      onIssued: async () => undefined,
      policy: () => policy,
      catalog: this.#catalog,
      keys: this.keys,
      pool: this.pool,
      freezes,
      audit: this.log,
      verifier: this.#verifier,
      encryptions,
      enforcer: new Enforcer(withoutLimits(store)),
      requests: requestsIn(store),
      clock: { now: () => Date.now(), uncertaintyMs: () => 0 },
      generation: () => 0,
      rotationOf: () => undefined,
      consumers: consumersIn(store),
      keyPools: new KeyPools({
        cluster: undefined,
        store,
        keys: this.keys,
        catalog: this.#catalog,
        freezes: freezesIn(store),
      }),
      typedKeys: new TypedKeys({ store, cluster: undefined }),
      minDecrypt: minDecryptIn(store, this.#catalog),
      log,
    });
  }

  /** Runs the retests that the broker runs every `SELF_TEST_RETRY_MS`. */
  async tick(): Promise<void> {
    this.keys.retrySelfTests();
    await Promise.all([this.keys.settled(), this.pool.marks.tick()]);
  }

  /** Waits for the tokens and creates the keys on all of them. */
  async begin(keys: Keys): Promise<void> {
    for (const adapter of this.adapters) await becomes(adapter, (token) => token.state === 'ready');
    for (const [key, algorithm] of keys) {
      const request = { key, purpose: '', algorithms: [algorithm], tokens: [], modulusBits: 0, verify: '' };
      await this.administration.create(request);
    }
    await this.keys.settled();
    this.log.entries.length = 0;
  }

  version(key: string): KeyVersion {
    const version = this.#catalog.find(key, 0);
    if (version === undefined) throw new Error(`no key ${key}`);
    return version;
  }

  async sign(deadlineMs = 10_000, caller: Caller = callerOf()): Promise<Outcome> {
    const message = Buffer.from(`message ${this.#count++}`);
    const call = callFor(deadlineMs);
    let isLate = false;
    const tooLate = setTimeout(() => {
      isLate = true;
    }, deadlineMs + LATE_MS);
    try {
      const { signature } = await this.keyUse.signing.sign(caller, call, {
        key: 'app/sign',
        version: 0,
        algorithm: 'ES256',
        content: { kind: 'message', bytes: message },
        der: false,
      });
      return { message, signature, failure: undefined, isLate };
    } catch (failure) {
      if (!(failure instanceof Failure)) throw failure;
      return { message, signature: undefined, failure, isLate };
    } finally {
      clearTimeout(tooLate);
    }
  }
  #count = 0;

  /** Signs in `lanes` concurrent loops until `isDone`, which is checked after every response. */
  async load(lanes: number, isDone: () => boolean, deadlineMs?: number): Promise<Outcome[]> {
    const outcomes: Outcome[] = [];
    await Promise.all(
      Array.from({ length: lanes }, async () => {
        while (!isDone()) {
          const outcome = await this.sign(deadlineMs);
          outcomes.push(outcome);
          // Back off after a refusal, which may be immediate.
          if (outcome.failure !== undefined) await new Promise((resolve) => setTimeout(resolve, 5));
        }
      }),
    );
    return outcomes;
  }

  /** Audited uses, oldest first. */
  get uses(): readonly EntryDraft[] {
    return [...this.log.uses, ...this.log.refusals];
  }

  /** Lists violations of the invariants that apply under any fault. */
  findings(outcomes: readonly Outcome[]): string[] {
    const found: string[] = [];
    const publicKeys = this.version('app/sign').objects.map(({ publicKey }) =>
      createPublicKey({ key: Buffer.from(publicKey), format: 'der', type: 'spki' }),
    );
    let signed = 0;
    for (const { message, signature, isLate } of outcomes) {
      if (isLate) found.push(`${message.toString()} was answered after its deadline`);
      if (signature === undefined) continue;
      signed++;
      if (!publicKeys.some((key) => verify('sha256', message, { key, dsaEncoding: 'ieee-p1363' }, signature)))
        found.push(`the signature of ${message.toString()} does not verify`);
    }
    const signs = this.uses.filter(({ operation }) => operation === 'sign');
    if (signs.length !== outcomes.length) found.push(`${outcomes.length} calls, ${signs.length} entries`);
    const good = signs.filter(({ performed, reason }) => performed === 'yes' && reason === undefined);
    if (good.length !== signed) found.push(`${signed} signatures, ${good.length} entries of signatures`);
    for (const { attempts = [] } of good) {
      if (attempts.at(-1)?.outcome !== 'ok')
        found.push(`an entry of a signature ends in ${attempts.at(-1)?.outcome}`);
    }
    return found;
  }

  /** Resolves when every token is serving and has self-tested its keys. */
  async recovered(): Promise<void> {
    for (const adapter of this.adapters)
      await becomes(adapter, (token) => token.state === 'ready' || token.state === 'degraded');
    await this.keys.settled();
  }

  async close({ keepsStore = false }: { readonly keepsStore?: boolean } = {}): Promise<void> {
    clearInterval(this.#proving);
    await Promise.all(this.adapters.map((adapter) => adapter.close()));
    await this.keys.settled();
    await this.pool.marks.close();
    await this.#verifier.close();
    if (!keepsStore) this.store.close();
  }
}

/** Uses short restart delays, because these tests kill many workers and check the recovery. */
export function openWorker(
  config: TokenConfig,
  log: (line: string) => void,
  user?: ChildUser,
  meter?: UseMeter,
): TokenAdapter {
  return createTokenAdapter({
    meter,
    config,
    ledger: new FakeLedger(),
    pipelining: PIPELINING + 2,
    user,
    log,
    startWorker: (spec, handlers) =>
      new SupervisedChild(spec, handlers, {
        restartPolicy: { firstDelayMs: 20, maxDelayMs: 100, healthyAfterMs: 1000 },
      }),
  });
}

/** Real workers on SoftHSM2, behind a fault-injecting module. */
export class FaultyTokens extends KeyUseUnderLoad {
  readonly tokens: readonly FaultyToken[];

  private constructor(tokens: readonly FaultyToken[], lines: string[], policy: string | undefined) {
    super(
      tokens.map(({ adapter }) => adapter),
      lines,
      { policy },
    );
    this.tokens = tokens;
  }

  /** With the keys app/sign (ES256), app/box (A256GCM) and app/mac (HS256), each on all tokens. */
  static async start(settings: FaultySettings = {}): Promise<FaultyTokens> {
    const { tokens: labels = ['one', 'two'], sessions = 4, hangLimitMs = 10_000 } = settings;
    const lines: string[] = [];
    const tokens = labels.map((label) => {
      const soft = makeToken(makeDirectory(), label);
      const module = new FaultyCryptoki(MODULE);
      const config = {
        name: label,
        module: module.module,
        profile: settings.profile ?? 'softhsm2',
        overrides: settings.overrides,
        label,
        pin: { kind: 'file', path: soft.pinFile },
        sessions,
        directory: soft.directory,
        environment: { SOFTHSM2_CONF: 'softhsm2.conf', ...module.environment },
        groups: [],
        hangLimitMs,
      } as const;
      return { adapter: openWorker(config, (line) => lines.push(line)), module, soft };
    });
    const started = new FaultyTokens(tokens, lines, settings.policy);
    try {
      await started.begin([
        ['app/sign', 'ES256'],
        ['app/box', 'A256GCM'],
        ['app/mac', 'HS256'],
      ]);
      return started;
    } catch (error) {
      await started.close();
      throw error;
    }
  }

  override findings(outcomes: readonly Outcome[]): string[] {
    const crossed = this.tokens.filter(({ module }) => module.finalizedInFlight > 0);
    return [
      ...super.findings(outcomes),
      ...crossed.map(({ adapter }) => `${adapter.name}: C_Finalize with a call in flight`),
    ];
  }

  override async close(): Promise<void> {
    await super.close();
    for (const { module, soft } of this.tokens) {
      module.remove();
      rmSync(soft.directory, { recursive: true, force: true });
    }
  }
}

export async function becomes(
  token: TokenAdapter,
  isIt: (token: TokenAdapter) => boolean,
  withinMs = 45_000,
): Promise<void> {
  if (isIt(token)) return;
  await new Promise<void>((resolve, reject) => {
    const tooLate = setTimeout(
      () => done(() => reject(new Error(`${token.name} is ${token.state}: ${token.advice ?? ''}`))),
      withinMs,
    );
    const leave = token.watch(() => {
      if (isIt(token)) done(resolve);
    });
    const done = (end: () => void): void => {
      clearTimeout(tooLate);
      leave();
      end();
    };
  });
}
