/** Draws rules and requests from a small universe, so that rules overlap often and requests meet them. */

import { matches } from './judge.ts';
import {
  type Condition,
  type Guard,
  KEYS,
  type Limit,
  type Quorum,
  type Request,
  type Rule,
  TENANT,
  type Window,
} from './rules.ts';

const HOUR = 3_600_000;
const AUDIENCES = ['bank', 'mail'];
const ZONES = ['UTC', 'Europe/Berlin'];
const PLATFORM_BRANCHES = [
  [{ security: 1 }],
  [{ security: 2 }],
  [{ ciso: 1 }],
  [{ security: 1, ciso: 1 }],
  [{ security: 2 }, { ciso: 1 }],
];
const TENANT_BRANCHES = [[{ 'shop.team': 1 }], [{ 'shop.team': 2 }]];
const HOURS = [
  [8, 18],
  [6, 22],
  [0, 12],
  [12, 24],
  [20, 10],
];

export class Generator {
  readonly #random: () => number;
  readonly #now: () => number;
  #serial = 0;
  #namespace = '';
  #sequence = 0;

  constructor(random: () => number, now: () => number) {
    this.#random = random;
    this.#now = now;
  }

  /** Moves on to new workloads, which no earlier rule or count concerns. */
  startTrial(): void {
    this.#namespace = `spiffe://example.org/ns/t${this.serial()}`;
  }

  serial(): number {
    return ++this.#serial;
  }

  chance(share: number): boolean {
    return this.#random() < share;
  }

  pick<T>(choices: readonly T[]): T | undefined {
    return choices[Math.floor(this.#random() * choices.length)];
  }

  name(isTenants: boolean, kind: 'rule' | 'limit'): string {
    // The broker sorts rules by id, so a newer rule must not always come last.
    return `${isTenants ? `${TENANT}.` : ''}${this.pick(['a', 'm', 'z'])}-${kind}-${this.serial()}`;
  }

  get workloads(): string[] {
    return ['red/api', 'red/job', 'blue/api', 'blue/job'].map((path) => `${this.#namespace}/${path}`);
  }

  get everyWorkload(): string {
    return `${this.#namespace}/**`;
  }

  /** Returns an allow rule without terms. */
  plainRule(scope: Partial<Rule> = {}): Rule {
    const isTenants = scope.isTenants ?? this.chance(0.2);
    const workloadPatterns = ['red/*', 'blue/*', '*/api', '*/job', '**'].map(
      (end) => `${this.#namespace}/${end}`,
    );
    const keyPatterns = isTenants
      ? ['shop/one', 'shop/two', 'shop/*']
      : [...KEYS, 'app/*', 'shop/**', '*/one'];
    return {
      id: this.name(isTenants, 'rule'),
      isTenants,
      effect: 'allow',
      workloads: [this.pick(this.chance(0.5) ? this.workloads : workloadPatterns)],
      keys: [...new Set([this.pick(keyPatterns), ...(this.chance(0.15) ? [this.pick(keyPatterns)] : [])])],
      operations: this.pick([['sign'], ['sign-jwt'], ['sign-jwt'], ['sign', 'sign-jwt']]),
      limits: [],
      guards: [],
      alternatives: [],
      ...structuredClone(scope),
    };
  }

  /** Sometimes narrows what the rule covers. */
  narrow(rule: Rule): Rule {
    if (this.chance(0.3)) rule.when = this.condition(rule);
    if (!rule.operations.includes('sign') && this.chance(0.2)) rule.audiences = [this.pick(AUDIENCES)];
    if (this.chance(0.12)) rule[this.pick(['notBefore', 'notAfter'])] = this.laterHour();
    return rule;
  }

  addTerms(rule: Rule, count: number): Rule {
    const kinds = ['quorum', 'window', 'limit', 'limit'];
    if (!rule.operations.includes('sign')) kinds.push('guard', 'guard');
    for (const kind of new Set(Array.from({ length: count }, () => this.pick(kinds)))) {
      if (kind === 'quorum') rule.quorum = this.quorum(rule);
      if (kind === 'window') rule.window = this.window();
      if (kind === 'limit') rule.limits.push(this.limit(rule));
      if (kind === 'guard' && rule.guards.length === 0) rule.guards.push(this.#guard());
    }
    return rule;
  }

  laterHour(): number {
    return (Math.floor(this.#now() / HOUR) + this.pick([2, 6, 12, 30])) * HOUR;
  }

  condition(rule: Rule, depth = 0): Condition {
    if (depth === 0 && this.chance(0.25))
      return { [this.pick(['all', 'any'])]: [this.condition(rule, 1), this.condition(rule, 1)] };
    const { workloads, keys } = this.#reachOf(rule);
    const operator = this.pick(['==', '!=']);
    const amount = {
      field: 'request.jwt.amount',
      operator: this.pick(['<=', '>']),
      value: this.pick([50, 100]),
    };
    const onContent = rule.operations.every((operation) => operation === 'sign-jwt')
      ? [amount, amount, amount]
      : [
          { field: 'request.content', operator, value: 'digest' },
          { field: 'request.operation', operator, value: 'sign' },
        ];
    return this.pick([
      { field: 'key.name', operator, value: this.pick(keys) },
      { field: 'key.name', operator: 'startsWith', value: this.pick(['shop/', 'app/o', 'shop/t']) },
      { field: 'key.path[1]', operator, value: this.pick(['one', 'two']) },
      { field: 'workload.id', operator, value: this.pick(workloads) },
      { field: 'workload.id', operator: 'in', value: [this.pick(workloads), this.pick(this.workloads)] },
      { field: 'workload.path[3]', operator, value: this.pick(['api', 'job']) },
      ...onContent,
    ]);
  }

  quorum({ isTenants }: Rule): Quorum {
    const quorum = { branches: this.pick(isTenants ? TENANT_BRANCHES : PLATFORM_BRANCHES) };
    if (this.chance(0.15)) quorum.waitMs = 60_000;
    if (this.chance(0.3)) quorum.isBlind = true;
    return quorum;
  }

  window(): Window {
    const [from, to] = this.pick(HOURS);
    return { days: [0, this.pick([4, 6])], from, to, zone: this.pick(ZONES) };
  }

  limit({ isTenants }: Rule): Limit {
    return {
      identity: this.serial(),
      name: this.chance(0.4) ? this.name(isTenants, 'limit') : undefined,
      max: this.pick([2, 3, 5]),
      ...this.period(),
      by: this.pick(['workload', 'key', 'workload-and-key', 'rule']),
    };
  }

  period(): Pick<Limit, 'per' | 'zone'> {
    const per = this.pick(['1h', '1d', 'day', 'day', 'week', 'month', 'life']);
    return { per, zone: ['day', 'week', 'month'].includes(per) ? this.pick(ZONES) : undefined };
  }

  #guard(): Guard {
    const kind = this.pick(['unique', 'monotonic']);
    const claim = kind === 'unique' ? 'payment' : 'seq';
    return { identity: this.serial(), kind, claim, spelling: `request.jwt.${claim}` };
  }

  /** Returns a caller, key and operation that the rule's patterns match. */
  target(rule: Rule): Pick<Request, 'workload' | 'key' | 'operation'> {
    const { workloads, keys } = this.#reachOf(rule);
    const operation = this.pick(rule.effect === 'deny' ? ['sign', 'sign-jwt'] : rule.operations);
    return { workload: this.pick(workloads), key: this.pick(keys), operation };
  }

  request(target: Pick<Request, 'workload' | 'key' | 'operation'>): Request {
    const isEmergency = this.chance(0.25);
    if (target.operation === 'sign')
      return { ...target, isEmergency, content: this.chance(0.25) ? 'digest' : 'message' };
    // Guarded values mostly rise, but often repeat or fall, and are sometimes missing.
    this.#sequence += this.pick([0, 1]);
    const seq = this.#sequence - this.pick([0, 0, 2, 5]);
    const guarded = this.chance(0.9) ? { seq, payment: `payment-${this.pick([1, 2, seq, seq])}` } : {};
    const claims = { aud: this.pick(AUDIENCES), amount: this.pick([10, 50, 100, 101, 500]), ...guarded };
    return { ...target, isEmergency, content: 'typed', claims };
  }

  #reachOf(rule: Rule): { workloads: string[]; keys: string[] } {
    const among = (names: string[], patterns: string[]) =>
      names.filter((name) => patterns.some((pattern) => matches(pattern, name)));
    return { workloads: among(this.workloads, rule.workloads), keys: among(KEYS, rule.keys) };
  }
}
