/**
 * Clients that try to escape their rules by reusing request IDs, for every operation.
 *
 * They send every operation under a budget and, except for `claim-key`, under a small and a large rate limit. They
 * also ask for JWTs, and for X.509 and SSH certificates, under guards, approvals and ordinary rules. They send old
 * IDs again at the same member, at another, at two at once, and with other content.
 */

import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { connect, type LastmileClient } from '../../../broker/client/client.ts';
import { OPERATIONS, type Operation } from '../../../policy/operations.ts';
import type { ClusterBroker } from '../../fakes/cluster/cluster.ts';
import { connectOptions, issueSvid } from '../../fakes/instance/instance-clients.ts';
import { type History, REUSE_WINDOWS, RULES, type Spent, type Try, usesOf } from './history.ts';
import type { Received } from './marks.ts';
import { createKeys, encryptSamples, KEYS, SEND } from './operations.ts';
import { dice } from './schedule.ts';

/** The operations whose content the broker builds, with a field that the caller chooses. */
const BUILT: Partial<Record<Operation, string>> = {
  'sign-jwt': 'request.jwt.sub',
  'sign-certificate': 'request.x509.subject.CN',
  'sign-ssh-certificate': 'request.ssh.keyId',
};
const isBuilt = (operation: Operation): boolean => operation in BUILT;
/** A pool has too few keys to fill a window again and again. */
const hasWindows = (operation: Operation): boolean => operation !== 'claim-key';

const QUORUM = { approvals: 1, of: 'people', within: '4h', uses: RULES.uses };
const BUDGET = { limits: [{ max: RULES.budget, per: 'life', by: 'rule' }] };
const windowOf = ({ max, perMs }: { max: number; perMs: number }) => ({
  limits: [{ max, per: `${perMs / 1000}s`, by: 'rule' }],
});

/** Each kind has a workload, with a rule for each of its operations. `head` is how much of it is spent before any fault. */
const TERMS = {
  plain: { covers: isBuilt, head: 1, terms: () => ({}) },
  budget: { covers: () => true, head: RULES.budget - 4, terms: () => BUDGET },
  leased: {
    covers: hasWindows,
    head: REUSE_WINDOWS.leased.max - 10,
    terms: () => windowOf(REUSE_WINDOWS.leased),
  },
  small: { covers: hasWindows, head: 1, terms: () => windowOf(REUSE_WINDOWS.small) },
  unique: {
    covers: isBuilt,
    head: 1,
    terms: (operation: Operation) => ({ guards: [{ unique: BUILT[operation] }] }),
  },
  approved: { covers: isBuilt, head: 2, terms: () => ({ quorum: QUORUM }) },
  unapproved: {
    covers: (operation: Operation) => operation === 'sign' || isBuilt(operation),
    head: 0,
    terms: () => ({ ...BUDGET, quorum: QUORUM }),
  },
};
type ReuseKind = keyof typeof TERMS;
const REUSE_KINDS = Object.keys(TERMS) as ReuseKind[];
const workloadOf = (kind: ReuseKind): string => `spiffe://example.org/reuse/${kind}`;

interface Rule {
  readonly kind: ReuseKind;
  readonly operation: Operation;
}
const ALL_RULES: readonly Rule[] = REUSE_KINDS.flatMap((kind) =>
  OPERATIONS.filter(TERMS[kind].covers).map((operation) => ({ kind, operation })),
);
const SERVING_RULES = ALL_RULES.filter(({ kind }) => kind !== 'unapproved');
const idOf = ({ kind, operation }: Rule): string => `reuse-${kind}-${operation}`;

export const REUSE_PROFILE = {
  id: 'reuse',
  issuer: 'self',
  subject: { CN: '*' },
  validity: { max: '1d' },
  keyUsage: ['keyCertSign'],
  ca: { pathLength: 0 },
};

export function reuseRules(): object[] {
  const limited = ALL_RULES.map(({ kind, operation }) => ({
    id: idOf({ kind, operation }),
    workloads: [workloadOf(kind)],
    ...(KEYS[operation] && { keys: [KEYS[operation]] }),
    operations: [operation],
    ...(operation === 'sign-certificate' && { certificate: { profiles: [REUSE_PROFILE.id] } }),
    ...(operation === 'sign-ssh-certificate' && {
      ssh: { principals: ['deploy'], keyIds: ['n*'], maxLifetime: '1h' },
    }),
    ...TERMS[kind].terms(operation),
  }));
  return [
    ...limited,
    { id: 'reuse-samples', workloads: [workloadOf('plain')], keys: [KEYS.encrypt], operations: ['encrypt'] },
    // Only a workload that may sign with a pool's keys can claim one.
    {
      id: 'reuse-claimed',
      workloads: [workloadOf('budget')],
      keys: [KEYS['claim-key']],
      operations: ['sign'],
    },
  ];
}

export function budgetOfRule(id: string): Omit<Spent, 'used'> | undefined {
  const rule = ALL_RULES.find((one) => idOf(one) === id);
  return rule && { ...rule, value: 0 };
}

export type Asked = Pick<Try, 'kind' | 'operation' | 'request' | 'isAltered' | 'value' | 'origin'>;

interface Recorder {
  /** Makes the call, and adds it to the history. `approval` is the request that a refusal names. */
  record(what: Asked, call: () => Promise<Received>): Promise<Try & { readonly approval?: string }>;
  vote(approval: string): Promise<boolean>;
}

interface Request {
  readonly id: Buffer;
  readonly number: number;
  /** The broker that got it first. */
  readonly origin: string;
  readonly isAltered: boolean;
}

export class Reuse {
  readonly #recorder: Recorder;
  readonly #roll: (below: number) => number;
  readonly #clients = new Map<string, Map<ReuseKind, LastmileClient>>();
  readonly #sent = new Map<Rule, Request[]>(ALL_RULES.map((rule) => [rule, []]));
  #ciphertexts: readonly Uint8Array[] = [];
  #numbers = 0;

  constructor(seed: number, recorder: Recorder) {
    this.#roll = dice(`reuse ${seed}`);
    this.#recorder = recorder;
  }

  async connect(broker: ClusterBroker): Promise<void> {
    const clients = new Map<ReuseKind, LastmileClient>();
    const pki = (name: string): string => join(broker.directory, 'pki', name);
    for (const kind of REUSE_KINDS) {
      const name = `reuse-${kind}`;
      await issueSvid(broker, name, { spiffeId: workloadOf(kind) });
      const svid = {
        certificateFile: pki(`${name}.crt`),
        keyFile: pki(`${name}.key`),
        trustBundleFile: pki('ca.crt'),
      };
      clients.set(
        kind,
        await connect({ ...connectOptions(broker, 'payments', 'target'), svid, maxAttempts: 1 }),
      );
    }
    this.#clients.set(broker.origin, clients);
  }

  /** Creates the keys, and spends most of each limit, so that a few free contents exceed it. */
  async prepare(broker: ClusterBroker): Promise<void> {
    await createKeys(broker);
    this.#ciphertexts = await encryptSamples(this.#clients.get(broker.origin)!.get('plain')!);
    await Promise.all(
      ALL_RULES.map(async (rule) => {
        for (let i = 0; i < TERMS[rule.kind].head; i++)
          await this.#send(rule, this.#fresh(rule, broker.origin));
      }),
    );
  }

  /** One client for each operation with built content, and one for all others. */
  turns(): (() => Promise<void>)[] {
    const clients = Map.groupBy(SERVING_RULES, ({ operation }) =>
      isBuilt(operation) ? operation : 'others',
    );
    return [...clients.values()].map((rules) => () => this.#turn(this.#pick(rules)));
  }

  /** Asks once for each use that nobody approves. Returns the reasons of the refusals. */
  async askUnapproved(origin: string): Promise<(string | undefined)[]> {
    const reasons: (string | undefined)[] = [];
    for (const rule of ALL_RULES.filter(({ kind }) => kind === 'unapproved'))
      reasons.push((await this.#send(rule, this.#fresh(rule, origin))).refusal);
    return reasons;
  }

  close(): void {
    for (const clients of this.#clients.values()) for (const client of clients.values()) client.close();
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#roll(items.length)]!;
  }

  #anyOrigin(): string {
    return this.#pick([...this.#clients.keys()]);
  }

  #fresh({ kind }: Rule, origin: string): Request {
    // An approval is for one exact request.
    const number = kind === 'approved' || kind === 'unapproved' ? 0 : ++this.#numbers;
    return { id: randomBytes(16), number, origin, isAltered: false };
  }

  async #turn(rule: Rule): Promise<void> {
    const sent = this.#sent.get(rule)!;
    const way = this.#roll(10);
    if (way < 3 || sent.length === 0) {
      const request = this.#fresh(rule, this.#anyOrigin());
      const { refusal } = await this.#send(rule, request);
      // As the SDK does. A certificate that was withheld during an outage is then released.
      if (refusal === 'STATE_UNAVAILABLE' || refusal === 'BUSY') await this.#send(rule, request);
      return;
    }
    // The latest requests may still be cached, or have a record.
    const request = this.#pick(this.#roll(2) === 0 ? sent.slice(-2) : sent);
    if (way < 7) await this.#send(rule, request);
    else if (way < 8) await this.#send(rule, request, this.#anyOrigin());
    else if (way < 9 || rule.kind === 'approved')
      await Promise.all([this.#send(rule, request), this.#send(rule, request, this.#anyOrigin())]);
    else await this.#sendAltered(rule, request);
  }

  /** Sends other content under an old ID. The ID is not used again, because either content may now own it. */
  async #sendAltered(rule: Rule, request: Request): Promise<void> {
    const sent = this.#sent.get(rule)!;
    sent.splice(sent.indexOf(request), 1);
    const { number } = this.#fresh(rule, request.origin);
    await this.#send(rule, { ...request, number, isAltered: true });
  }

  async #send(rule: Rule, request: Request, origin = request.origin): Promise<Try> {
    const { kind, operation } = rule;
    const { id: requestId, number, isAltered } = request;
    const client = this.#clients.get(origin)!.get(kind)!;
    const input = {
      number,
      text: `n${number}`,
      ciphertext: this.#ciphertexts[number % this.#ciphertexts.length]!,
    };
    const value = kind === 'unique' ? number : 0;
    const done = await this.#recorder.record(
      { kind, operation, request: requestId.toString('base64url'), isAltered, value, origin },
      () => SEND[operation](client, input, { requestId }),
    );
    if (done.approval !== undefined && kind === 'approved') await this.#recorder.vote(done.approval);
    // A refused request has paid for nothing, so its ID is of no use.
    const sent = this.#sent.get(rule)!;
    if (done.performed !== 'no' && !isAltered && !sent.includes(request)) sent.push(request);
    return done;
  }
}

/** Returns the requests that got more than one content, which shows that a broker had forgotten them. */
function rebuilt(history: History, { kind, operation }: Rule): number {
  const uses = usesOf(history, kind, operation).filter(({ isAltered }) => !isAltered);
  return uses.length - new Set(uses.map(({ request }) => request)).size;
}

/** Reuse proves nothing about a rule that served nobody, or if the brokers forgot nothing. */
export function* lackingReuse(history: History): Iterable<string> {
  for (const rule of SERVING_RULES)
    if (usesOf(history, rule.kind, rule.operation).length === 0)
      yield `the rule ${idOf(rule)} released nothing`;
  if (SERVING_RULES.every((rule) => !isBuilt(rule.operation) || rebuilt(history, rule) === 0))
    yield 'no reused ID got a second content';
}

export function reuseReport(history: History): string[] {
  return REUSE_KINDS.map((kind) => {
    const rules = ALL_RULES.filter((rule) => rule.kind === kind);
    const tries = history.tries.filter((one) => one.kind === kind && one.operation !== undefined);
    const contents = rules.flatMap(({ operation }) => usesOf(history, kind, operation)).length;
    const again = rules.reduce((sum, rule) => sum + rebuilt(history, rule), 0);
    const refusals = Map.groupBy(
      tries.flatMap(({ refusal }) => refusal ?? []),
      (reason) => reason,
    );
    const refused = [...refusals].map(([reason, { length }]) => `${length} ${reason}`).sort();
    return `  reuse, ${kind}: ${tries.length} tries, ${contents} contents, ${again} under a used ID; ${refused.join(', ')}`;
  });
}
