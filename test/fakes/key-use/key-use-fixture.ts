import { KeyUse, type KeyUseOptions } from '../../../broker/api/workload/key-use.ts';
import type { Approvals } from '../../../broker/approvals/request/approval-requirement.ts';
import type { SignatureVerifier } from '../../../broker/common/crypto/signature-verifier.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import type { Log, LogLevel } from '../../../broker/common/telemetry/log.ts';
import type { Caller } from '../../../broker/identity/caller.ts';
import type { KeyConsumers } from '../../../broker/keys/consumers/key-consumers.ts';
import type { EncryptionCounter } from '../../../broker/keys/gcm-limits.ts';
import { KeyAdministration } from '../../../broker/keys/key-administration.ts';
import type { KeyCatalog, KeyVersion } from '../../../broker/keys/key-catalog.ts';
import type { MinDecryptVersions } from '../../../broker/keys/lifecycle/min-decrypt-versions.ts';
import { KeyPools } from '../../../broker/keys/pools/key-pools.ts';
import { Regions } from '../../../broker/keys/regions/regions.ts';
import { TokenKeys } from '../../../broker/keys/token-keys.ts';
import { TokenMarks } from '../../../broker/keys/tokens/token-marks.ts';
import { TokenPool } from '../../../broker/keys/tokens/token-pool.ts';
import { TypedKeys } from '../../../broker/keys/typed-keys.ts';
import { CertificateStatus } from '../../../broker/keyuse/certificates/certificate-status.ts';
import { Certificates } from '../../../broker/keyuse/certificates/certificates.ts';
import { Enforcer, type EnforcerOptions } from '../../../broker/keyuse/enforcement/enforcer.ts';
import { Call } from '../../../broker/keyuse/idempotency/call.ts';
import { freshnessOf } from '../../../broker/state/cluster/freshness.ts';
import type { Freezes } from '../../../broker/state/freezes.ts';
import { RestrictionWrites } from '../../../broker/state/restriction-writes.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { asPort } from '../../../broker/state/sqlite/port.ts';
import { BudgetRows } from '../../../broker/state/tables/budget-rows.ts';
import { CertificateRows } from '../../../broker/state/tables/certificate-rows.ts';
import { CrlRows } from '../../../broker/state/tables/crl-rows.ts';
import { RequestRows } from '../../../broker/state/tables/request-rows.ts';
import { RestoreRows } from '../../../broker/state/tables/restore-rows.ts';
import { SqliteWriter } from '../../../broker/state/tables/writes.ts';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { parseSpiffeId } from '../../../policy/names/spiffe-id.ts';
import { FakeClock } from '../audit/fake-clock.ts';
import { FakeLog } from '../audit/fake-log.ts';
import { catalogIn, consumersIn, encryptionsIn, freezesIn, minDecryptIn } from '../cluster/stores.ts';
import { rejectionOf } from '../runner/rejection.ts';
import { FakeToken } from '../tokens/fake-token.ts';
import { inlineVerifier } from './inline-verifier.ts';
import { scheduleClock } from './schedule-clock.ts';

export const API = 'spiffe://example.org/ns/payments/sa/api';
export const OTHER = 'spiffe://example.org/ns/treasury/sa/settle';

/** `API` may do everything with `app/**` except `app/closed`. All other workloads are denied. */
export const POLICY = `
version: 1
rules:
  - id: app-keys
    workloads: ["${API}"]
    keys: ["app/**"]
    operations: [sign, verify, encrypt, decrypt, re-encrypt, mac, verify-mac, generate-data-key]
  - id: app-random
    workloads: ["${API}"]
    operations: [random]
  - id: closed
    effect: deny
    workloads: ["spiffe://example.org/**"]
    keys: ["app/closed"]
    operations: [sign, verify, encrypt, decrypt, re-encrypt, mac, verify-mac, generate-data-key]
`;

export function policyOf(text: string, hash = 'sha256:first'): PolicySet {
  return compilePolicy(new TextEncoder().encode(text), { file: 'policy.yaml', hash });
}

export function callerOf(id: string = API, notAfter: number = Date.now() + 3_600_000): Caller {
  return {
    identity: {
      spiffeId: parseSpiffeId(id),
      credential: {
        type: 'x509-svid',
        sha256: 'ab'.repeat(32),
        serialNumber: '01',
        notAfter,
        notBefore: 0,
        authority: 'cd'.repeat(32),
      },
    },
    peer: '192.0.2.1:4711',
  };
}

/** A call that has `ms` left. */
export function callFor(ms = 10_000): Call {
  return new Call(performance.now() + ms);
}

export interface LogLine {
  readonly level: LogLevel;
  readonly message: string;
  readonly fields: Record<string, string | number> | undefined;
}

/** Wires up key use as the broker does, with in-memory tokens and audit log. `close` fails if a token was misused. */
export class KeyUseFixture {
  readonly store = new StateStore(':memory:');
  readonly log = new FakeLog();
  readonly writes = new RestrictionWrites();
  readonly lines: LogLine[] = [];
  readonly warnings: string[] = [];
  policy: PolicySet = policyOf(POLICY);
  /** By default, every request that needs approval is refused. */
  people: Approvals = NOBODY;
  /** Whether the next signature of a key with `verify: sampled` is verified. */
  isSampled = false;
  /** Whether a mandatory sink is too far behind. */
  readonly sinks = { isStoppingKeyUse: false };
  readonly brokerClock = { now: () => Date.now(), uncertaintyMs: () => 0 };
  /** Staleness of the local replica. The grace period is an hour. */
  viewAgeMs = 0;
  /** Planned key rotations. */
  rotations: (ReturnType<KeyUseOptions['rotationOf']> & { key: string })[] = [];
  confirmations!: ReturnType<NonNullable<KeyUseOptions['confirmations']>>;
  refusedDecryptions: KeyUseOptions['refusedDecryptions'];
  /** The cluster's other members. */
  members: KeyUseOptions['members'];
  readonly tokens: readonly FakeToken[];
  readonly catalog: KeyCatalog;
  readonly freezes: Freezes;
  readonly minDecrypt: MinDecryptVersions;
  readonly typedKeys = new TypedKeys({ store: this.store, cluster: undefined });
  readonly consumers: KeyConsumers;
  readonly keys: TokenKeys;
  readonly pool: TokenPool;
  readonly encryptions: EncryptionCounter;
  readonly administration: KeyAdministration;
  readonly verifier: SignatureVerifier;
  readonly keyUse: KeyUse;
  /** Used only by `certificates`. It starts at the real time. */
  readonly clock = new FakeClock(Date.now());
  unseenMs = 0;
  certificates: Certificates;

  /** @param costs the enforcement stores; without them, requests that need one are refused */
  constructor(
    tokenNames: readonly string[] = ['one', 'two'],
    costs: (store: StateStore) => Partial<EnforcerOptions> = () => ({}),
  ) {
    this.tokens = tokenNames.map((name) => new FakeToken(name));
    this.catalog = catalogIn(this.store);
    this.catalog.retryWith(this.writes);
    this.freezes = freezesIn(this.store);
    this.minDecrypt = minDecryptIn(this.store, this.catalog);
    this.consumers = consumersIn(this.store);
    const log: Log = (level, message, fields) => {
      this.lines.push({ level, message, fields });
    };
    let pool: TokenPool | undefined;
    this.encryptions = encryptionsIn(this.store, (keyId) => this.warnings.push(keyId));
    this.keys = new TokenKeys({
      tokens: this.tokens,
      catalog: this.catalog,
      audit: this.log,
      origin: this.log.origin,
      encryptions: this.encryptions,
      log,
      onChange: () => pool?.pump(),
    });
    this.keys.regions = new Regions(undefined, (key) => this.policy.residencyOf(key));
    pool = new TokenPool(
      this.keys,
      this.freezes,
      new TokenMarks({
        keys: this.keys,
        catalog: this.catalog,
        encryptions: this.encryptions,
        audit: this.log,
        origin: this.log.origin,
        log,
      }),
    );
    this.pool = pool;
    this.administration = new KeyAdministration(this.catalog, this.keys, this.encryptions, 'lastmile/log');
    this.verifier = inlineVerifier();
    this.keyUse = new KeyUse({
      onIssued: (certificate) => this.certificates.issued(certificate),
      policy: () => this.policy,
      catalog: this.catalog,
      keys: this.keys,
      pool,
      freezes: this.freezes,
      freshness: freshnessOf({ viewAgeMs: () => this.viewAgeMs }, () => 3_600_000),
      members: { all: () => this.members?.all() ?? [] },
      audit: this.log,
      sinks: this.sinks,
      verifier: this.verifier,
      encryptions: this.encryptions,
      enforcer: new Enforcer({
        ...withoutLimits(this.store),
        ...costs(this.store),
        approvals: {
          take: (approvalRequirement) => this.people.take(approvalRequirement),
          revalidateUse: (approvalRequirement, used) => this.people.revalidateUse(approvalRequirement, used),
          isApproved: (approvalRequirement) => this.people.isApproved(approvalRequirement),
          approved: (id, signal) => this.people.approved(id, signal),
        },
      }),
      requests: requestsIn(this.store),
      clock: this.brokerClock,
      generation: () => 7,
      rotationOf: (key) => this.rotations.find((one) => one.key === key),
      confirmations: () => this.confirmations,
      keyPools: new KeyPools({
        cluster: undefined,
        store: this.store,
        keys: this.keys,
        catalog: this.catalog,
        freezes: this.freezes,
      }),
      typedKeys: this.typedKeys,
      minDecrypt: this.minDecrypt,
      refusedDecryptions: {
        notice: (draft) => this.refusedDecryptions?.notice(draft),
        noticeMismatch: (key, workload) => this.refusedDecryptions?.noticeMismatch(key, workload),
      },
      consumers: this.consumers,
      isSampled: () => this.isSampled,
      log,
    });
    this.certificates = this.certificatesIn(this.store);
  }

  /** Builds `Certificates` as a broker starting on this state would. */
  certificatesIn(store: StateStore): Certificates {
    return new Certificates({
      freezes: this.freezes,
      store: asPort(new CertificateRows(store)),
      status: new CertificateStatus({ store, cluster: undefined, catalog: this.catalog }),
      crlStore: asPort(new CrlRows(store)),
      catalog: this.catalog,
      profiles: () => this.policy.certificateProfiles,
      signing: this.keyUse.ownSigning,
      audit: this.log,
      numberFloor: new RestoreRows(store).last()?.numberFloor ?? 0,
      clock: scheduleClock(
        () => this.clock.now(),
        undefined,
        () => this.unseenMs,
      ),
      after: (milliseconds, run) => this.clock.after(milliseconds, run),
      log: (level, message, fields) => void this.lines.push({ level, message, fields }),
    });
  }

  get token(): FakeToken {
    return this.tokens[0]!;
  }

  tokenOf(serial: string): FakeToken {
    return this.tokens.find((token) => token.info.serial === serial)!;
  }

  /** Creates a key as an operator does, on the given tokens or on all. */
  /** Without `tokens`, a workload's Ed25519 or ML-DSA key gets a key pair on every token. With `[]`, the broker chooses. */
  async create(
    key: string,
    algorithm: string | readonly string[],
    options: { readonly tokens?: readonly string[]; readonly verify?: string } = {},
  ): Promise<KeyVersion> {
    const isPerToken = /^(Ed|ML-DSA)/.test(String(algorithm)) && !key.startsWith('lastmile/');
    const version = await this.administration.create({
      key,
      purpose: '',
      algorithms: typeof algorithm === 'string' ? [algorithm] : algorithm,
      tokens: options.tokens ?? (isPerToken ? this.tokens.map(({ name }) => name) : []),
      modulusBits: 0,
      verify: options.verify ?? '',
    });
    this.forgetWhatWas();
    return version;
  }

  /** Clears recorded calls and entries, so that a test counts only its own. */
  forgetWhatWas(): void {
    this.log.entries.length = 0;
    this.log.refusals.length = 0;
    for (const token of this.tokens) {
      token.calls.length = 0;
      token.mostInFlight = 0;
    }
  }

  async close(): Promise<void> {
    this.keyUse.close();
    await this.certificates.close();
    await this.keys.settled();
    await this.pool.marks.close();
    await this.verifier.close();
    this.store.close();
    const misuse = this.tokens.flatMap((token) => token.misuse.map((what) => `${token.name}: ${what}`));
    if (misuse.length > 0) throw new Error(`tokens were misused: ${misuse.join('; ')}`);
    if (this.pool.waiting > 0) throw new Error(`${this.pool.waiting} operations are left waiting`);
  }
}

/** Idempotency stores with no audit log behind them. */
export function requestsIn(store: StateStore): KeyUseOptions['requests'] {
  return {
    store: asPort(new RequestRows(store)),
    writer: new SqliteWriter(store),
    logged: { find: () => undefined, entry: async () => undefined },
    secret: { value: undefined },
  };
}

const busy = (what: string): Promise<never> => Promise.reject(new Failure('BUSY', `${what} now`));
const NOBODY: Approvals = {
  take: () => busy('approvals cannot be looked up'),
  revalidateUse: () => busy('approvals cannot be looked up'),
  isApproved: async () => false,
  approved: () => busy('approvals cannot be looked up'),
};

/** For policies without limits or approvals. Requests that need either are refused. */
export function withoutLimits(store: StateStore): EnforcerOptions {
  return {
    limits: {
      consume: () => busy('limits cannot be counted'),
      refusal: () => busy('limits cannot be counted'),
    },
    state: new SqliteWriter(store),
    budgets: asPort(new BudgetRows(store)),
    refusals: { refused: () => undefined, penalty: () => undefined },
    approvals: NOBODY,
    now: () => performance.now(),
  };
}

/** Returns the Failure that a promise rejects with. */
export const failureOf = (promise: Promise<unknown>): Promise<Failure> => rejectionOf(promise, Failure);

/** Whether a promise settles within a few turns of the event loop. */
export async function isSettled(promise: Promise<unknown>): Promise<boolean> {
  let settled = false;
  const note = (): void => {
    settled = true;
  };
  promise.then(note, note);
  for (let turn = 0; turn < 8; turn++) await new Promise((resolve) => setImmediate(resolve));
  return settled;
}

type Uses = Readonly<Record<UseName, (caller?: Caller, call?: Call, key?: string) => Promise<object>>>;
export type UseName = (typeof USES)[number];
export const USES = [
  'sign',
  'encrypt',
  'data-key',
  'decrypt',
  're-encrypt',
  'mac',
  'verify-mac',
  'random',
] as const;
export const KEYS = { sign: 'app/sign', encrypt: 'app/box', mac: 'app/mac' } as const;

/** Creates keys and returns one function per token operation available to a workload. */
export async function everyUse(fixture: KeyUseFixture): Promise<Uses> {
  await fixture.create(KEYS.sign, 'ES256');
  await fixture.create(KEYS.encrypt, 'A256GCM');
  await fixture.create(KEYS.mac, 'HS256');
  const { keyUse } = fixture;
  const message = Buffer.from('a message to authenticate');
  const none = new Uint8Array();
  const box = { key: KEYS.encrypt, version: 0, algorithm: 'A256GCM' };
  const { ciphertext } = await keyUse.encryption.encrypt(callerOf(), callFor(), {
    ...box,
    plaintext: SECRET,
    associatedData: none,
  });
  const authentic = { key: KEYS.mac, version: 0, algorithm: 'HS256', message };
  const { mac } = await keyUse.macs.compute(callerOf(), callFor(), authentic);
  fixture.forgetWhatWas();
  return {
    sign: (caller = callerOf(), call = callFor(), key = KEYS.sign) =>
      keyUse.signing.sign(caller, call, {
        key,
        version: 0,
        algorithm: 'ES256',
        content: { kind: 'message', bytes: message },
        der: false,
      }),
    encrypt: (caller = callerOf(), call = callFor(), key = KEYS.encrypt) =>
      keyUse.encryption.encrypt(caller, call, { ...box, key, plaintext: SECRET, associatedData: none }),
    'data-key': (caller = callerOf(), call = callFor(), key = KEYS.encrypt) =>
      keyUse.encryption.generateDataKey(caller, call, { key, version: 0, length: 32, associatedData: none }),
    decrypt: (caller = callerOf(), call = callFor(), key = KEYS.encrypt) =>
      keyUse.encryption.decrypt(caller, call, { key, ciphertext, associatedData: none }),
    're-encrypt': (caller = callerOf(), call = callFor(), key = KEYS.encrypt) =>
      keyUse.encryption.reEncrypt(caller, call, { key, ciphertext, associatedData: none }),
    mac: (caller = callerOf(), call = callFor(), key = KEYS.mac) =>
      keyUse.macs.compute(caller, call, { ...authentic, key }),
    'verify-mac': (caller = callerOf(), call = callFor(), key = KEYS.mac) =>
      keyUse.macs.verify(caller, call, { ...authentic, key, mac }),
    random: (caller = callerOf(), call = callFor()) => keyUse.random.draw(caller, call, 32),
  };
}

/** Must never appear in an audit entry. */
export const SECRET: Buffer = Buffer.from('4929 1234 5678 9012 is a card number');
