import { execFileSync } from 'node:child_process';
import { createHash, generateKeyPairSync, type KeyObject } from 'node:crypto';
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CompactSign } from 'jose';
import { ApprovalService, type ApprovalServiceOptions } from '../../../broker/approvals/approval-service.ts';
import {
  contentProof,
  JWS_TYPE,
  type VoteSignature,
} from '../../../broker/approvals/request/approval-request.ts';
import type { ApprovalRequirement } from '../../../broker/approvals/request/approval-requirement.ts';
import type { ApprovalLog } from '../../../broker/approvals/state-check.ts';
import type { ApprovalNotification, ApprovalView } from '../../../broker/approvals/views/approval-view.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { asPort } from '../../../broker/state/sqlite/port.ts';
import { ApprovalRows, type ApprovalStore } from '../../../broker/state/tables/approval-rows.ts';
import { SqliteWriter } from '../../../broker/state/tables/writes.ts';
import type { ApprovalPolicy, Approver, ApproverKey, Quorum } from '../../../policy/quorum.ts';
import { FakeLog } from '../audit/fake-log.ts';
import { scheduleClock } from '../key-use/schedule-clock.ts';
import { rejectionOf } from '../runner/rejection.ts';

export const SETTLE = 'spiffe://example.org/ns/treasury/sa/settle';
export const START = Date.parse('2026-03-01T12:00:00.000Z');

export const QUORUM: Quorum = {
  approvals: 2,
  groups: ['treasury'],
  withinMs: 15 * 60_000,
  uses: 1,
  methods: ['sshsig', 'jws', 'webauthn'],
  blind: false,
  withoutPresence: false,
  covers: 'act',
  emergency: false,
};

/** An approver with a JWK and a SPIFFE ID. */
export class Person {
  readonly id: string;
  readonly spiffeId: string;
  readonly privateKey: KeyObject;
  readonly publicKey: KeyObject;

  constructor(id: string) {
    this.id = id;
    this.spiffeId = `spiffe://example.org/human/${id}`;
    ({ privateKey: this.privateKey, publicKey: this.publicKey } = generateKeyPairSync('ed25519'));
  }

  get key(): ApproverKey {
    return { method: 'jws', publicKey: JSON.stringify(this.publicKey.export({ format: 'jwk' })) };
  }

  get approver(): Approver {
    return { id: this.id, keys: [this.key], spiffeId: this.spiffeId, alsoRequestsAs: [] };
  }

  get voter(): { approver: string; spiffeId: string } {
    return { approver: this.id, spiffeId: this.spiffeId };
  }

  async sign(document: string, privateKey = this.privateKey): Promise<VoteSignature> {
    const signature = await new CompactSign(Buffer.from(document))
      .setProtectedHeader({ alg: 'Ed25519', typ: JWS_TYPE })
      .sign(privateKey);
    return { method: 'jws', signature };
  }
}

/** An approval service with on-disk state, an in-memory audit log and a manual clock. */
export class ApprovalFixture {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'lastmile-approvals-'));
  readonly people: readonly [Person, Person, Person] = [
    new Person('alice'),
    new Person('bob'),
    new Person('carol'),
  ];
  log = new FakeLog();
  now: number = START;
  stoppedMs = 0;
  uncertaintyMs = 0;
  unseenMs = 0;
  /** The total across all starts. */
  entriesRead = 0;
  /** Ids of approvers, and SPIFFE IDs. */
  readonly frozen = new Set<string>();
  readonly lists = new Set<string>();
  readonly tokenKeys: Uint8Array[] = [];
  readonly notices: ApprovalNotification[] = [];
  approvers = new Map<string, Approver>(this.people.map((person) => [person.id, person.approver]));
  groups = new Map<string, ReadonlySet<string>>([['treasury', new Set(this.people.map(({ id }) => id))]]);
  /** The result of `authorityOf`, by rule. */
  meanings = new Map<string, string>([['treasury-moves-funds', 'as it was']]);
  /** The roles of every requester. */
  roles: string[] = [];
  ownRequests: (approver: string, spiffeId: string) => boolean = (approver, spiffeId) =>
    this.approvers.get(approver)?.spiffeId === spiffeId;
  notify: ((notice: ApprovalNotification) => Promise<void>) | undefined = (notice) => {
    this.notices.push(notice);
    return Promise.resolve();
  };
  /** Wraps the store. Applied when a service starts. */
  reach: (store: ApprovalStore) => ApprovalStore = (store) => store;
  #options: Partial<ApprovalServiceOptions>;
  #store!: StateStore;
  service!: ApprovalService;
  #reloads = 0;
  #policy = this.#makePolicy();

  private constructor(options: Partial<ApprovalServiceOptions>) {
    this.#options = options;
  }

  static async start(options: Partial<ApprovalServiceOptions> = {}): Promise<ApprovalFixture> {
    const fixture = new ApprovalFixture(options);
    await fixture.open();
    return fixture;
  }

  #makePolicy(): ApprovalPolicy & { readonly maxClockDoubtMs: number } {
    return {
      ownership: { tenants: [] },
      hash: `sha256:${++this.#reloads}`,
      approvers: this.approvers,
      groupMembers: (group) => this.groups.get(group) ?? new Set(),
      ruleDescription: () => '',
      authorityOf: (rule) => this.meanings.get(rule) ?? '',
      ownRoles: () => this.roles,
      isOwnRequest: (approver, spiffeId) => this.ownRequests(approver, spiffeId),
      governance: undefined,
      maxClockDoubtMs: 5000,
    };
  }

  /** Activates a new policy built from the fixture's current fields. */
  reload(): void {
    this.#policy = this.#makePolicy();
  }

  get policy(): ApprovalPolicy & { readonly maxClockDoubtMs: number } {
    return this.#policy;
  }

  get stateFile(): string {
    return join(this.directory, 'state.db');
  }

  get logReader(): ApprovalLog {
    const { log } = this;
    const entryAt = (leafIndex: number) => {
      this.entriesRead++;
      return { leafIndex, entry: log.entries[leafIndex]! };
    };
    return {
      get size() {
        return log.size;
      },
      async *read(fromLeaf) {
        for (let leafIndex = fromLeaf; leafIndex < log.size; leafIndex++) yield entryAt(leafIndex);
      },
      query: async ({ kind, operation, limit }) =>
        log.entries
          .filter((entry) => entry.kind === kind && entry.operation === operation)
          .reverse()
          .slice(0, limit)
          .map((entry) => ({ entry })),
    };
  }

  async open(): Promise<void> {
    this.#store = new StateStore(this.stateFile);
    this.service = await this.another({
      interruptedVotesFile: join(this.directory, 'interrupted-votes.json'),
    });
  }

  /** One more service over the same state and log. */
  async another(more: Partial<ApprovalServiceOptions> = {}): Promise<ApprovalService> {
    const service = new ApprovalService({
      others: undefined,
      store: this.reach(asPort(new ApprovalRows(this.#store))),
      writer: new SqliteWriter(this.#store),
      state: this.#store,
      audit: this.log,
      evidence: { keep: async (_workload, _kind, bytes) => void this.lists.add(String(bytes)) },
      policy: () => this.#policy,
      clock: {
        ...scheduleClock(
          () => this.now,
          () => this.uncertaintyMs,
          () => this.unseenMs,
        ),
        stoppedMs: () => this.stoppedMs,
      },
      isFrozen: ({ id, spiffeId = '' }) => this.frozen.has(id) || this.frozen.has(spiffeId),
      isWorkloadFrozen: (spiffeId) => this.frozen.has(spiffeId),
      isTokenKey: (spki) => this.tokenKeys.some((key) => Buffer.compare(key, spki) === 0),
      notify: (notice) => this.notify!(notice),
      log: () => undefined,
      ...this.#options,
      ...more,
    });
    await service.start(this.logReader);
    return service;
  }

  /** Requests an unapproved use, and returns the id of the required approval. */
  async ask(asked: ApprovalRequirement = approvalRequirement()): Promise<string> {
    const { reason, performed, metadata } = await failureOf(this.service.take(asked));
    if (reason !== 'APPROVAL_REQUIRED' || performed !== 'no')
      throw new Error(`refused by ${reason}, performed: ${performed}`);
    return metadata['approval']!;
  }

  /** Returns the requester's view of the approval. */
  async seen(id: string): Promise<ApprovalView> {
    return (await this.service.get(id, { spiffeId: SETTLE }))!;
  }

  /** Returns the document that approvers sign. */
  async document(id: string): Promise<string> {
    return (await this.seen(id)).document;
  }

  /** Has each given approver fetch the attachment and sign. */
  async approve(id: string, ...who: readonly number[]): Promise<void> {
    for (const at of who) {
      const person = this.people[at]!;
      const content = await this.service.attachment(id, person.id);
      const proof = content && contentProof(id, content);
      await this.service.approve(
        id,
        person.id,
        await person.sign(await this.document(id)),
        person.voter,
        proof,
      );
    }
  }

  /** Simulates a kill: closes the store without shutting down the service. */
  crash(): void {
    this.#store.close();
  }

  async restart(): Promise<void> {
    await this.service.close();
    this.#store.close();
    await this.open();
  }

  async copyState(name: string): Promise<void> {
    // Close first, so that the write-ahead log is merged into the one file.
    await this.service.close();
    this.#store.close();
    copyFileSync(this.stateFile, join(this.directory, name));
  }

  async putBack(name: string): Promise<void> {
    await this.service.close();
    this.#store.close();
    for (const suffix of ['-wal', '-shm']) rmSync(`${this.stateFile}${suffix}`, { force: true });
    copyFileSync(join(this.directory, name), this.stateFile);
    await this.open();
  }

  get db(): StateStore {
    return this.#store;
  }

  /** Adds `count` used copies of the only row, under a group that has none of the fixture's approvers. */
  addClosedElsewhere(count: number): void {
    this.#store
      .sql(
        `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
         INSERT INTO approval (id, request_key, act, catalog_entry, quorum, state, reason, closed_by, opened_at,
           not_after, closed_at, used, taken, change, opened_leaf)
         SELECT id || i, request_key || i, act, catalog_entry, replace(quorum, 'treasury', 'elsewhere'), 'used', '',
           '', opened_at, not_after, opened_at, 1, 1, change + i, opened_leaf FROM approval, n`,
      )
      .run(count);
  }

  /** Appends a key-use entry, as the broker does. */
  async record(record: unknown, performed: 'yes' | 'no' = 'yes'): Promise<void> {
    await this.log.append({
      kind: 'key-use',
      subject: SETTLE,
      operation: 'sign',
      decision: 'allow',
      performed,
      inputs: { approval: record as never },
    });
  }

  async close(): Promise<void> {
    await this.service.close();
    this.#store.close();
    rmSync(this.directory, { recursive: true });
  }
}

/** Returns the promise's Failure, and fails the test if it resolves. */
export const failureOf = (promise: Promise<unknown>): Promise<Failure> => rejectionOf(promise, Failure);

export function approvalRequirement(
  text = 'pay 100 to DE02',
  more: Partial<ApprovalRequirement> = {},
  quorum: Partial<Quorum> = {},
): ApprovalRequirement {
  return {
    requester: SETTLE,
    operation: 'sign',
    key: 'treasury/settlement',
    version: 0,
    algorithm: 'ES256',
    content: {
      kind: 'message',
      text,
      sha256: createHash('sha256').update(text).digest('base64url'),
      bytes: Buffer.byteLength(text),
    },
    allowance: { rule: 'treasury-moves-funds', quorum: { ...QUORUM, ...quorum } },
    catalogEntry: '{"key":"treasury/settlement"}',
    ...more,
  };
}

/** `ssh-keygen -Y sign`, with a key of its own. */
export class SshPerson {
  readonly directory: string;
  readonly publicKey: string;

  constructor(directory: string, name: string) {
    this.directory = directory;
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', name], { cwd: directory });
    this.#file = join(directory, name);
    this.publicKey = execFileSync('cat', [`${this.#file}.pub`], { encoding: 'utf8' }).trim();
  }

  readonly #file: string;

  sign(document: string, namespace = 'lastmile-approval@v1'): VoteSignature {
    const file = join(this.directory, 'document');
    writeFileSync(file, document);
    rmSync(`${file}.sig`, { force: true });
    execFileSync('ssh-keygen', ['-q', '-Y', 'sign', '-n', namespace, '-f', this.#file, file], {
      stdio: 'pipe',
    });
    return { method: 'sshsig', signature: execFileSync('cat', [`${file}.sig`], { encoding: 'utf8' }) };
  }
}
