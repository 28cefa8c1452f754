import { createHash, randomBytes } from 'node:crypto';
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { KeyUse } from '../../../broker/api/workload/key-use.ts';
import { keyUseHandlers } from '../../../broker/api/workload/key-use-service.ts';
import { ApprovalService } from '../../../broker/approvals/approval-service.ts';
import { contentProof } from '../../../broker/approvals/request/approval-request.ts';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { parseEntry } from '../../../broker/audit/entry/entry-format.ts';
import type { LoggedEntry } from '../../../broker/audit/query/queries.ts';
import type { Caller } from '../../../broker/identity/caller.ts';
import type { EncryptionCounter } from '../../../broker/keys/gcm-limits.ts';
import { KeyAdministration } from '../../../broker/keys/key-administration.ts';
import type { KeyCatalog } from '../../../broker/keys/key-catalog.ts';
import { KeyPools } from '../../../broker/keys/pools/key-pools.ts';
import { TokenKeys } from '../../../broker/keys/token-keys.ts';
import type { FitnessOfMember } from '../../../broker/keys/tokens/member-fitness.ts';
import { TokenMarks } from '../../../broker/keys/tokens/token-marks.ts';
import { TokenPool } from '../../../broker/keys/tokens/token-pool.ts';
import { TypedKeys } from '../../../broker/keys/typed-keys.ts';
import type { BrokerClock } from '../../../broker/keyuse/enforcement/clock.ts';
import { type Enforcement, openEnforcement } from '../../../broker/keyuse/enforcement/open-enforcement.ts';
import { Call } from '../../../broker/keyuse/idempotency/call.ts';
import type { RequestSecret } from '../../../broker/keyuse/idempotency/request-secret.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { StateDifferences } from '../../../broker/server/recovery/differences.ts';
import type { Freezes } from '../../../broker/state/freezes.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { asPort } from '../../../broker/state/sqlite/port.ts';
import { ApprovalRows } from '../../../broker/state/tables/approval-rows.ts';
import { SqliteWriter } from '../../../broker/state/tables/writes.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { Person, SETTLE } from '../approvals/approval-fixture.ts';
import { formatEntry } from '../audit/entry-text.ts';
import { FakeLog } from '../audit/fake-log.ts';
import { catalogIn, consumersIn, encryptionsIn, freezesIn, minDecryptIn } from '../cluster/stores.ts';
import { FakeToken } from '../tokens/fake-token.ts';
import { inlineVerifier } from './inline-verifier.ts';
import { callerOf, policyOf } from './key-use-fixture.ts';
import { scheduleClock } from './schedule-clock.ts';

/** A point at which a broker may crash: its durable state, and the data sent to tokens for signing. */
export interface CrashPoint {
  readonly step: string;
  readonly directory: string;
  readonly entries: readonly EntryDraft[];
  readonly signed: readonly string[];
  /** The number of results stored in full. */
  readonly keptResults: number;
}

/** A caller of `workload` whose certificate certifies the named client key. */
export function callerWithKey(workload: string, key: string, certificate = key): Caller {
  const { identity, peer } = callerOf(workload);
  const digest = (text: string): string => createHash('sha256').update(text).digest('hex');
  const credential = { ...identity.credential, sha256: digest(`for ${certificate}`), keySha256: digest(key) };
  return { peer, identity: { ...identity, credential } };
}

/** A log whose entries can be read back, as after a restart. */
class ReadableLog extends FakeLog {
  readonly reader = this;
  onAppend: (step: string) => void = () => undefined;
  readonly #times: string[] = [];

  constructor(entries: readonly EntryDraft[]) {
    super();
    for (const entry of entries) this.#push(entry);
  }

  override async append(draft: EntryDraft): Promise<{ readonly leafIndex: number }> {
    this.onAppend(`before the entry of ${draft.operation}`);
    // First: the entry can be read before its append resolves.
    this.#times.push(new Date().toISOString());
    const appended = await super.append(draft);
    this.onAppend(`after the entry of ${draft.operation}`);
    return appended;
  }

  async getEntry(leafIndex: number): Promise<Uint8Array | undefined> {
    const draft = this.entries[leafIndex];
    if (draft === undefined) return undefined;
    const place = { leaf: leafIndex, time: this.#times[leafIndex]!, salt: '', seq: leafIndex, prev: '' };
    return Buffer.from(formatEntry(draft, place));
  }

  async *read(fromLeaf: number): AsyncGenerator<LoggedEntry> {
    for (let leafIndex = fromLeaf; leafIndex < this.entries.length; leafIndex++) {
      const bytes = (await this.getEntry(leafIndex))!;
      yield { leafIndex, bytes, entry: parseEntry(bytes) };
    }
  }

  #push(entry: EntryDraft): void {
    this.entries.push(entry);
    this.#times.push(new Date().toISOString());
  }
}

/**
 * A broker with in-memory tokens and audit log and on-disk state. It can crash at any step and restart from that state.
 * Its tokens outlive it.
 */
export class RepeatFixture {
  readonly people: readonly Person[];
  readonly tokens: readonly FakeToken[];
  readonly log: ReadableLog;
  readonly freezes: Freezes;
  readonly administration: KeyAdministration;
  readonly catalog: KeyCatalog;
  readonly store: StateStore;
  readonly crashPoints: CrashPoint[] = [];
  policy: PolicySet;
  /** The cluster's other members. */
  members: FitnessOfMember[] = [];
  approvals!: ApprovalService;
  keyUse!: KeyUse;
  /** Digests of the data sent to tokens for signing, in order. */
  readonly signed: string[] = [];
  /** The operation and peer of each request that only its address stopped. */
  readonly wrongNetworks: string[] = [];
  /** A rotation that waits for every confirmation. */
  readonly confirmations = {
    isConfirmable: () => true,
    confirm: async (_key: string, _version: number, recheck?: () => void) => recheck?.(),
  };
  readonly #root: string;
  readonly directory: string;
  readonly #keys: TokenKeys;
  readonly #pool: TokenPool;
  readonly verifier = inlineVerifier();
  readonly #encryptions: EncryptionCounter;
  #counters!: Enforcement;
  #isRecording = false;

  private constructor(
    policyText: (people: readonly Person[]) => string,
    from?: { readonly fixture: RepeatFixture; readonly point: Omit<CrashPoint, 'step'> },
  ) {
    this.#root = from === undefined ? mkdtempSync(join(tmpdir(), 'lastmile-repeat-')) : from.fixture.#root;
    this.directory = from?.point.directory ?? join(this.#root, 'first');
    mkdirSync(this.directory, { recursive: true });
    this.people = from?.fixture.people ?? [new Person('alice'), new Person('bob')];
    this.policy = policyOf(policyText(this.people));
    this.tokens = from?.fixture.tokens.map((token) => token.seenAnew()) ?? [
      new FakeToken('one'),
      new FakeToken('two'),
    ];
    this.log = new ReadableLog(from?.point.entries ?? []);
    this.store = new StateStore(join(this.directory, 'state.db'));
    this.catalog = catalogIn(this.store);
    this.freezes = freezesIn(this.store);
    this.#encryptions = encryptionsIn(this.store);
    const log = (): void => undefined;
    let pool: TokenPool | undefined;
    this.#keys = new TokenKeys({
      tokens: this.tokens,
      catalog: this.catalog,
      audit: this.log,
      origin: this.log.origin,
      encryptions: this.#encryptions,
      log,
      onChange: () => pool?.pump(),
    });
    pool = new TokenPool(
      this.#keys,
      this.freezes,
      new TokenMarks({
        keys: this.#keys,
        catalog: this.catalog,
        encryptions: this.#encryptions,
        audit: this.log,
        origin: this.log.origin,
        log,
      }),
    );
    this.#pool = pool;
    this.administration = new KeyAdministration(this.catalog, this.#keys, this.#encryptions, 'lastmile/log');
  }

  static async start(
    policyText: (people: readonly Person[]) => string,
    clock?: BrokerClock,
    secret?: RequestSecret,
  ): Promise<RepeatFixture> {
    const fixture = new RepeatFixture(policyText);
    await fixture.#open(clock, secret && { secret });
    return fixture;
  }

  /** Starts a new broker from the durable state at `point`, by default the current state. */
  async restartedAt(
    policyText: (people: readonly Person[]) => string,
    point: Omit<CrashPoint, 'step'> = this.#here('now'),
    requests: Partial<Enforcement['requests']> = {},
  ): Promise<RepeatFixture> {
    const fixture = new RepeatFixture(policyText, { fixture: this, point });
    await fixture.#open(undefined, requests);
    return fixture;
  }

  async #open(clock?: BrokerClock, requests?: Partial<Enforcement['requests']>): Promise<void> {
    const { log, store } = this;
    const people = (): ApprovalService => this.approvals;
    this.#counters = await openEnforcement({
      audit: log,
      store,
      stateDirectory: this.directory,
      approvals: {
        take: (approvalRequirement) => people().take(approvalRequirement),
        revalidateUse: (approvalRequirement, used) => people().revalidateUse(approvalRequirement, used),
        isApproved: (approvalRequirement) => people().isApproved(approvalRequirement),
        approved: (id, signal) => people().approved(id, signal),
      },
      differences: new StateDifferences(),
      log: () => undefined,
    });
    this.approvals = new ApprovalService({
      store: asPort(new ApprovalRows(store)),
      state: store,
      writer: new SqliteWriter(store),
      audit: log,
      evidence: { keep: async () => undefined },
      policy: () => this.policy,
      clock: scheduleClock(),
      isFrozen: () => false,
      isWorkloadFrozen: () => false,
      isTokenKey: () => false,
      log: () => undefined,
    });
    await this.approvals.start({
      query: async () => [],
      size: log.size,
      read: (fromLeaf) => log.read(fromLeaf),
    });
    this.keyUse = new KeyUse({
      onIssued: async () => undefined,
      onWrongNetwork: ({ peer }, operation) => this.wrongNetworks.push(`${operation} ${peer}`),
      policy: () => this.policy,
      catalog: this.catalog,
      keys: this.#keys,
      pool: this.#pool,
      freezes: this.freezes,
      audit: log,
      verifier: this.verifier,
      encryptions: this.#encryptions,
      enforcer: this.#counters.enforcer,
      requests: { ...this.#counters.requests, ...requests },
      clock: clock ?? { now: () => Date.now(), uncertaintyMs: () => 0 },
      generation: () => 0,
      confirmations: () => this.confirmations,
      rotationOf: () => undefined,
      members: { all: () => this.members },
      keyPools: new KeyPools({
        store: this.store,
        keys: this.#keys,
        catalog: this.catalog,
        freezes: freezesIn(this.store),
      }),
      typedKeys: new TypedKeys({ store: this.store, cluster: undefined }),
      minDecrypt: minDecryptIn(this.store, this.catalog),
      consumers: consumersIn(this.store),
      log: () => undefined,
    });
    await this.#keys.settled();
    this.#watchSteps();
  }

  /** Creates a key for each name, with its algorithm. */
  async createKeys(algorithms: Record<string, string>): Promise<void> {
    for (const [key, algorithm] of Object.entries(algorithms)) {
      const made = { key, purpose: '', algorithms: [algorithm], tokens: [], modulusBits: 0, verify: '' };
      await this.administration.create(made);
    }
  }

  /** Starts recording a crash point after every step that may change durable state. */
  recordCrashPoints(): void {
    this.#isRecording = true;
  }

  /** Handles one request as if it came from a gateway. @throws Failure */
  async call(
    method:
      | 'Sign'
      | 'SignJwt'
      | 'SignCertificate'
      | 'SignSshCertificate'
      | 'SignDsse'
      | 'Encrypt'
      | 'Decrypt'
      | 'GenerateDataKey'
      | 'GenerateRandom'
      | 'ReEncrypt'
      | 'Verify'
      | 'VerifyMac'
      | 'Mac',
    request: object,
    { as = SETTLE, call = new Call(performance.now() + 10_000) }: { as?: string | Caller; call?: Call } = {},
  ): Promise<Record<string, unknown>> {
    const payload = codec<object, never>(`lastmile.v1.${method}Request`).encode(request);
    const bytes = await this.#handlers()[method](typeof as === 'string' ? callerOf(as) : as, call, payload);
    return codec<never, Record<string, unknown>>(`lastmile.v1.${method}Response`).decode(bytes);
  }

  /** Handles one message of `SignStream`, whose response holds the error if there is one. */
  async signInStream(sign: object, as: Caller): Promise<Record<string, unknown>> {
    const payload = codec<object, never>('lastmile.v1.SignStreamRequest').encode({ requestId: '1', sign });
    const deadline = performance.now() + 10_000;
    const makeCall = () => new Call(deadline);
    const bytes = await this.#handlers().signStream(as, makeCall, deadline, payload, (failure) => failure);
    return codec<never, Record<string, unknown>>('lastmile.v1.SignStreamResponse').decode(bytes);
  }

  #handlers() {
    return keyUseHandlers(
      this.keyUse,
      { origin: this.log.origin, getReceipt: async () => undefined, getEntry: async () => undefined },
      {
        notBeforeOf: (...asked) => this.policy.jwtNotBefore(...asked),
        profileOf: (id) => this.policy.certificateProfile(id),
        now: () => Date.now(),
      },
    );
  }

  /** Approves the request as both approvers. */
  async approve(id: string): Promise<void> {
    for (const person of this.people) {
      const { document } = (await this.approvals.get(id, { approver: person.id }))!;
      const content = await this.approvals.attachment(id, person.id);
      const proof = content && contentProof(id, content);
      await this.approvals.approve(id, person.id, await person.sign(document), person.voter, proof);
    }
  }

  usesOf(approval: string): number {
    return new ApprovalRows(this.store).find(approval)!.used;
  }

  #watchSteps(): void {
    const { store } = this;
    const transaction = store.transaction.bind(store);
    store.transaction = <T>(body: () => T): T => {
      const result = transaction(body);
      this.#step('after a transaction');
      return result;
    };
    this.log.onAppend = (step) => this.#step(step);
    for (const token of this.tokens) {
      const sign = FakeToken.prototype.sign.bind(token);
      token.sign = async (operation, context) => {
        this.signed.push(createHash('sha256').update(operation.data).digest('base64url'));
        this.#step('when the token is asked to sign');
        const signature = await sign(operation, context);
        this.#step('when the token has signed');
        return signature;
      };
      const random = FakeToken.prototype.random.bind(token);
      token.random = async (bytes, context) => {
        this.#step('when the token is asked for random bytes');
        return random(bytes, context);
      };
    }
  }

  #step(step: string): void {
    if (this.#isRecording) this.crashPoints.push(this.#here(step));
  }

  /** Everything on disk now. The state is written by this thread, so that no write is half done. */
  #here(step: string): CrashPoint {
    const directory = join(this.#root, randomBytes(8).toString('hex'));
    cpSync(this.directory, directory, { recursive: true, filter: (path) => !path.endsWith('-shm') });
    return {
      step,
      directory,
      entries: [...this.log.entries],
      signed: [...this.signed],
      keptResults: this.#keptResults(),
    };
  }

  #keptResults(): number {
    const { kept } = this.store
      .sql('SELECT count(*) AS kept FROM request WHERE result IS NOT NULL')
      .get() as { kept: number };
    return kept;
  }

  async close(): Promise<void> {
    this.#isRecording = false;
    this.keyUse.close();
    await this.approvals.close();
    await this.#counters.close();
    await this.#keys.settled();
    await this.verifier.close();
    this.store.close();
    const misuse = this.tokens.flatMap((token) => token.misuse.map((what) => `${token.name}: ${what}`));
    if (misuse.length > 0) throw new Error(`tokens were misused: ${misuse.join('; ')}`);
  }

  /** Removes the files of this fixture and of those restarted from it. */
  remove(): void {
    rmSync(this.#root, { recursive: true });
  }
}
