/** Clients that send every kind of request to all brokers concurrently, retry, vote and freeze, and record the history. */

import { randomBytes } from 'node:crypto';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type LastmileClient, LastmileError } from '../../../broker/client/client.ts';
import { type ControlClient, connectControl } from '../../../broker/client/control-client.ts';
import { Person } from '../../fakes/approvals/approval-fixture.ts';
import { fetchedProof } from '../../fakes/approvals/fetched-proof.ts';
import type { ClusterBroker } from '../../fakes/cluster/cluster.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { connectOptions, issueSvid, PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import {
  emptyHistory,
  type History,
  KINDS,
  type Kind,
  RULES,
  type Spent,
  type Try,
  usesOf,
} from './history.ts';
import { loggedUse, type Received, received, receivedJwt, signatureMarks } from './marks.ts';
import { type Asked, budgetOfRule, REUSE_PROFILE, Reuse, reuseRules } from './reuse.ts';
import { dice } from './schedule.ts';

const BUDGETS = 40;
/** A stake is a budget, a unique value and an approval that only one lost zone uses. They are numbered from 1. */
const STAKES = 2;
/** The time allowed for recovery after the last fault, on a slow machine. */
export const PATIENCE_MS = 90_000;
const APPROVALS_MS = 1500;
const keyOf = (kind: Kind): string => `checked/${kind}`;
const alice = new Person('alice');

export async function addRules(directory: string): Promise<void> {
  const rule = (kind: Kind, terms: object, id: string = kind): string => {
    const operations = [kind === 'approved' ? 'sign' : 'sign-jwt'];
    return `  - ${JSON.stringify({ id, workloads: [PAYMENTS], keys: [keyOf(kind)], operations, ...terms })}`;
  };
  const window = ({ max, perMs }: { max: number; perMs: number }) => ({
    limits: [{ max, per: `${perMs / 1000}s`, by: 'key' }],
  });
  const lines = [
    rule('plain', {}),
    rule('monotonic', { guards: [{ monotonic: 'request.jwt.value' }] }),
    rule('unique', { guards: [{ unique: 'request.jwt.sub' }] }),
    rule('approved', { quorum: { approvals: 1, of: 'people', within: '4h', uses: RULES.uses } }),
    rule('leased', window(RULES.leased)),
    rule('small', window(RULES.small)),
    ...Array.from({ length: BUDGETS + 1 + STAKES }, (_, i) =>
      rule(
        'budget',
        { when: `request.jwt.sub == "${i}"`, limits: [{ max: RULES.budget, per: 'life', by: 'key' }] },
        `budget-${i}`,
      ),
    ),
    ...reuseRules().map((one) => `  - ${JSON.stringify(one)}`),
    `approvers: ${JSON.stringify([{ id: alice.id, spiffeId: alice.spiffeId, keys: [alice.key] }])}`,
    'groups: { people: [alice] }',
    // A broker that comes back with an earlier clock than its log has would use no approval for ten minutes.
    'clock: { maxDoubt: 5m }',
  ];
  await appendFile(join(directory, 'policy.yaml'), `\n${lines.join('\n')}\n`);
  await editYaml({ directory }, (yaml) => yaml.addIn(['certificateProfiles'], REUSE_PROFILE), 'policy.yaml');
}

interface Clients {
  readonly broker: ClusterBroker;
  readonly origin: string;
  readonly workload: LastmileClient;
  readonly operator: ControlClient;
  readonly approver: ControlClient;
}

/** Returns undefined if the call is refused or gets no response. */
async function attempt<T>(call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof LastmileError) return undefined;
    throw error;
  }
}

export class Load {
  readonly history: History = emptyHistory();
  readonly #clients: Clients[] = [];
  readonly #roll: (below: number) => number;
  #began = 0;
  /** When the preparations ended. */
  startedAt = 0;
  readonly #values = { monotonic: 0, unique: 0 };
  /** By the request's value, the approval id from the latest refusal. */
  readonly #asked = new Map<number, string>();
  readonly #approvals = new Map<string, Omit<Spent, 'used'>>();
  #stoppedAt = Number.POSITIVE_INFINITY;
  /** Requests whose IDs may be sent again much later. */
  readonly #earlier: { readonly kind: Kind; readonly value: number; readonly id: Buffer }[] = [];
  readonly #keepsRecords: boolean;
  readonly reuse: Reuse;

  private constructor(seed: number, keepsRecords: boolean) {
    this.#roll = dice(`load ${seed}`);
    this.#keepsRecords = keepsRecords;
    this.reuse = new Reuse(seed, {
      record: (what, call) => this.#record(what, call),
      vote: (id) => this.#voteFor(id, this.#anyMember()),
    });
  }

  /** @param keepsRecords no fault loses a record for good */
  static async open(brokers: readonly ClusterBroker[], seed: number, keepsRecords: boolean): Promise<Load> {
    const load = new Load(seed, keepsRecords);
    for (const broker of brokers) await load.connect(broker);
    for (const kind of KINDS)
      await load.#clients[0]!.operator.admin(
        'CreateKey',
        { key: keyOf(kind), purpose: 'sign', algorithms: ['ES256'] },
        { deadlineMs: 60_000 },
      );
    load.#began = performance.now();
    await load.reuse.prepare(brokers[0]!);
    load.startedAt = load.now;
    return load;
  }

  async connect(broker: ClusterBroker): Promise<void> {
    await issueSvid(broker, alice.id, { spiffeId: alice.spiffeId });
    const pki = (name: string): string => join(broker.directory, 'pki', name);
    const svid = {
      certificateFile: pki('alice.crt'),
      keyFile: pki('alice.key'),
      trustBundleFile: pki('ca.crt'),
    };
    await this.reuse.connect(broker);
    // If a broker is down, move to another instead of retrying.
    const control = { ...connectOptions(broker, 'operator', 'control'), maxAttempts: 1 };
    this.#clients.push({
      broker,
      origin: broker.origin,
      workload: await broker.workload('payments', { maxAttempts: 1 }),
      operator: await connectControl(control),
      approver: await connectControl({ ...control, svid }),
    });
  }

  get now(): number {
    return performance.now() - this.#began;
  }

  /**
   * Resolves after `stop`, with no key frozen.
   * @param lengthMs over which the budgets are opened, one after the other
   * @param pauseMs between the requests of one client
   */
  async run(lengthMs: number, pauseMs: number): Promise<void> {
    const from = this.now;
    const budget = (): number => {
      const newest = Math.min(BUDGETS - 1, Math.floor(((this.now - from) / lengthMs) * BUDGETS));
      // Retry old budgets too, because a restore could revive them.
      return this.#roll(4) === 0 ? this.#roll(newest + 1) : newest;
    };
    const guarded = (kind: 'monotonic' | 'unique'): number => {
      const next = ++this.#values[kind];
      return this.#roll(4) === 0 ? this.#roll(Math.ceil(next / 2)) : Math.ceil(next / 2);
    };
    const turns = [
      () => this.#request('plain', 0),
      () => this.#request('small', 0),
      ...Array.from({ length: 2 }, () => () => this.#request('leased', 0)),
      ...Array.from({ length: 3 }, () => () => this.#request('budget', budget())),
      ...Array.from({ length: 2 }, () => () => this.#request('monotonic', guarded('monotonic'))),
      ...Array.from({ length: 2 }, () => () => this.#request('unique', guarded('unique'))),
      () => this.#approve().then(() => pause(APPROVALS_MS)),
      () => this.#freeze(),
      () => this.#sendAgain(),
      ...this.reuse.turns(),
    ];
    await Promise.all(
      turns.map(async (turn) => {
        while (this.now < this.#stoppedAt) await Promise.all([turn(), pause(pauseMs)]);
      }),
    );
  }

  stop(): void {
    this.#stoppedAt = Math.min(this.#stoppedAt, this.now);
  }

  hasSigned(origin: string, kind: Kind, from: number): boolean {
    return usesOf(this.history, kind).some((use) => use.origin === origin && use.asked >= from);
  }

  /** Requests a stake's approval at `broker` and votes for it. Returns true on success. */
  async approveStake(stake: number, broker: ClusterBroker): Promise<boolean> {
    const clients = this.#clientsOf(broker);
    const { content } = await this.#try('approved', stake, randomBytes(16), clients);
    return content !== undefined || (await this.#vote(stake, clients));
  }

  /** Tries to spend all of a stake at each broker. Returns true if each of its parts has ever been signed. */
  async spendStake(stake: number, brokers: readonly ClusterBroker[]): Promise<boolean> {
    const parts = [
      { kind: 'budget', value: BUDGETS + stake, uses: RULES.budget },
      { kind: 'unique', value: -stake, uses: 1 },
      { kind: 'approved', value: stake, uses: RULES.uses },
    ] as const;
    for (const clients of brokers.map((broker) => this.#clientsOf(broker))) {
      for (const { kind, value, uses } of parts) {
        await Promise.all(
          Array.from({ length: uses }, () => this.#try(kind, value, randomBytes(16), clients)),
        );
      }
    }
    return parts.every(({ kind, value }) => usesOf(this.history, kind).some((use) => use.value === value));
  }

  /** Sends each kind of request to each member with unused values. @returns descriptions of the refusals */
  async probe(kinds: readonly Exclude<Kind, 'approved' | 'unapproved'>[]): Promise<string[]> {
    const missing: string[] = [];
    const fresh = { plain: 0, small: 0, leased: 0, budget: BUDGETS };
    for (const clients of this.#clients)
      for (const kind of kinds) {
        if (this.#isRemoved(clients) || this.hasSigned(clients.origin, kind, this.#stoppedAt)) continue;
        const value = kind === 'monotonic' || kind === 'unique' ? ++this.#values[kind] : fresh[kind];
        const { refusal } = await this.#try(kind, value, randomBytes(16), clients);
        if (refusal !== undefined) missing.push(`${kind} at ${clients.origin}: ${refusal}`);
      }
    return missing;
  }

  /** Adds to the history what a member has counted for the budgets and approvals. */
  async readCounters(): Promise<void> {
    const { operator, approver } = this.#anyMember();
    const { counters } = await operator.admin('ListBudgets', { limit: 1000 });
    for (const { limit, used, isLost } of counters) {
      const counted = this.#counted(limit);
      if (counted !== undefined && !isLost) this.history.spent.push({ ...counted, used: Number(used) });
    }
    for (const approvals of Map.groupBy(
      this.#approvals,
      ([, { operation, value }]) => `${operation} ${value}`,
    ).values()) {
      let used = 0;
      for (const [id] of approvals)
        used += (await attempt(approver.approvals('Get', { id })))?.approval?.used ?? 0;
      this.history.spent.push({ ...approvals[0]![1], used });
    }
  }

  #counted(rule: string): Omit<Spent, 'used'> | undefined {
    const [, value] = /^budget-(\d+)$/.exec(rule) ?? [];
    return value === undefined ? budgetOfRule(rule) : { kind: 'budget', value: Number(value) };
  }

  /** Adds the permitted uses in the brokers' audit logs to the history. It reads the files, because some brokers are gone. */
  async readLogs(): Promise<void> {
    const query = 'audit query --directory audit --kind key-use --decision allow --all --format jsonl';
    for (const { broker, origin } of this.#clients) {
      const read = async () => {
        const { code, out, err } = await typeIn(broker.directory, query.split(' '));
        // 5 says that the other members' logs are missing.
        if (code !== 0 && code !== 5) throw new Error(err);
        return out.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]));
      };
      const lastCited = this.#lastCitedAt(origin);
      let entries = await read();
      // The files show an entry only from the next checkpoint on. The checker reports one that never appears.
      for (let i = 0; i < 10 && !entries.some(({ leaf }) => leaf >= lastCited); i++) {
        await pause(1000);
        entries = await read();
      }
      for (const entry of entries) {
        const { leaf, inputs, performed, request = '' } = entry;
        this.history.entries.set(`${origin} ${leaf}`, loggedUse(entry));
        const cited = inputs?.approval as { id: string; use: number } | undefined;
        if (cited === undefined || performed === 'no') continue;
        this.history.approvalUses.push({ approval: cited.id, use: cited.use, request });
      }
    }
  }

  #lastCitedAt(origin: string): number {
    const cited = this.history.tries.map(({ cites }) => cites?.entry.split(' ') ?? []);
    return Math.max(0, ...cited.filter(([log]) => log === origin).map(([, leaf]) => Number(leaf)));
  }

  [Symbol.dispose](): void {
    this.reuse.close();
    for (const { workload, operator, approver } of this.#clients)
      for (const client of [workload, operator, approver]) client.close();
  }

  #clientsOf(broker: ClusterBroker): Clients {
    return this.#clients.find((clients) => clients.broker === broker)!;
  }

  #isRemoved({ origin }: Clients): boolean {
    return this.history.removals.some((removal) => removal.origin === origin);
  }

  #anyMember(): Clients {
    const members = this.#clients.filter((clients) => !this.#isRemoved(clients));
    return members[this.#roll(members.length)]!;
  }

  /** Includes removed brokers. */
  #anyBroker(): Clients {
    return this.#clients[this.#roll(this.#clients.length)]!;
  }

  /** Sends some requests to two brokers at once. Retries some that succeeded, and all that may have been lost. */
  async #request(kind: Kind, value: number): Promise<void> {
    const id = randomBytes(16);
    const once = () => this.#try(kind, value, id, this.#anyBroker());
    const [{ refusal = '' }] = await Promise.all(this.#roll(6) === 0 ? [once(), once()] : [once()]);
    if (/UNREACHABLE|LOST|UNAVAILABLE|DEADLINE|BUSY/.test(refusal) || this.#roll(8) === 0) await once();
    // After the loss of its record, a request may rightly get a second content.
    if (this.#keepsRecords || kind === 'leased') this.#earlier.push({ kind, value, id });
  }

  /** Sends an old request again, when no broker has its response any more. */
  async #sendAgain(): Promise<void> {
    if (this.#earlier.length === 0) return;
    const { kind, value, id } = this.#earlier[this.#roll(this.#earlier.length)]!;
    await this.#try(kind, value, id, this.#anyBroker());
  }

  #try(kind: Kind, value: number, requestId: Buffer, { origin, workload }: Clients): Promise<Try> {
    const key = keyOf(kind);
    const request = requestId.toString('base64url');
    return this.#record({ kind, request, value, origin }, async () => {
      if (kind === 'approved') {
        const message = Buffer.from(`pay ${value}`);
        const { signature, log } = await workload.sign({ key, algorithm: 'ES256', message }, { requestId });
        // One approval covers identical payments, and each request is another payment.
        return received(request, log, 'sign', signatureMarks(message, signature));
      }
      const claims = { sub: String(value), value };
      const { jwt, log } = await workload.signJwt({ key, claims, lifetimeSeconds: 600 }, { requestId });
      return receivedJwt(jwt, log);
    });
  }

  async #record(what: Asked, call: () => Promise<Received>): Promise<Try & { readonly approval?: string }> {
    const asked = this.now;
    let outcome: Pick<Try, 'content' | 'cites' | 'refusal' | 'message' | 'performed'>;
    let approval: string | undefined;
    try {
      outcome = await call();
    } catch (error) {
      if (!(error instanceof LastmileError)) throw error;
      outcome = { refusal: error.reason, message: error.message, performed: error.performed };
      approval = error.metadata['approval'];
    }
    const { kind, operation, value } = what;
    if (approval !== undefined && kind === 'approved') {
      this.#approvals.set(approval, { kind, operation, value });
      if (operation === undefined) this.#asked.set(value, approval);
    }
    const done = { ...what, asked, answered: this.now, ...outcome };
    this.history.tries.push(done);
    return { ...done, ...(approval && { approval }) };
  }

  /** Votes at one broker, then sends more requests than the approval allows, to random brokers. */
  async #approve(): Promise<void> {
    await this.#vote(0, this.#anyMember());
    await Promise.all(Array.from({ length: RULES.uses + 1 }, () => this.#request('approved', 0)));
  }

  /** Returns true if the vote was accepted. */
  async #vote(value: number, clients: Clients): Promise<boolean> {
    const id = this.#asked.get(value);
    return id !== undefined && (await this.#voteFor(id, clients));
  }

  async #voteFor(id: string, { approver }: Clients): Promise<boolean> {
    const shown = await attempt(approver.approvals('Get', { id }));
    if (!shown?.approval) return false;
    const { signature: jws } = (await alice.sign(shown.approval.act)) as { signature: string };
    // A standing grant has no attachment.
    const contentProof = (await attempt(fetchedProof(approver, id))) ?? '';
    this.history.voted.add(id);
    return (await attempt(approver.approvals('Approve', { id, contentProof, jws }))) !== undefined;
  }

  /** Unfreezes at the same broker unless it is removed, so that a delayed Unfreeze cannot lift the next freeze. */
  async #freeze(): Promise<void> {
    let clients = this.#anyMember();
    const { operator } = clients;
    const request = { kind: 'key', subject: keyOf('plain'), reason: 'drill' };
    let confirmed: readonly string[] = [];
    operator.onConfirmation = (confirmation) => {
      confirmed = confirmation.confirmed;
    };
    await attempt(operator.admin('Freeze', request));
    operator.onConfirmation = undefined;
    const from = this.now;
    await pause(1000);
    this.history.freezes.push({ confirmed, from, until: this.now });
    for (let isLifted = false; !isLifted;) {
      if (this.#isRemoved(clients)) clients = this.#anyMember();
      await attempt(clients.operator.admin('Unfreeze', request));
      const listed = await attempt(clients.operator.admin('ListFreezes', {}));
      isLifted = listed?.freezes.every(({ subject }) => subject !== request.subject) === true;
      await pause(isLifted ? 1500 : 250);
      if (!isLifted && this.now > this.#stoppedAt + PATIENCE_MS) throw new Error('a freeze cannot be lifted');
    }
  }
}
