/** Reads which keys and operations each stored policy puts under a quorum. */

import { hash as digest } from 'node:crypto';
import { operationsReturning } from '../../../../policy/operations.ts';
import { matchesPattern, type Pattern, parseKeyPattern } from '../../../../policy/rule/pattern.ts';
import { ListItems } from '../../../../policy/source/list-items.ts';
import type { ClosedPeriod } from '../../document/activity.ts';
import { writtenPolicyOf } from '../access-history/past-policies.ts';
import type { ReadPolicy } from '../stored-policy.ts';

interface QuorumRule {
  readonly id: string;
  readonly keys: readonly Pattern[];
  readonly operations: readonly string[];
}

export interface PolicyQuorums {
  /** Without the rules whose dates lie outside the period. */
  readonly quorums: readonly QuorumRule[];
  readonly emergencyRules: ReadonlySet<string>;
}

/** Parsing 3,000 rules takes up to a second, and few of them matter. A backslash may hide a field's name. */
const MAY_MATTER = /quorum|emergency|\\/;
/** A quorum on one of these operations is meant to guard what the others also release. */
const ALIKE = [operationsReturning('signature'), operationsReturning('plaintext')];

export class QuorumHistory {
  readonly #read: ReadPolicy;
  readonly #period: ClosedPeriod;
  readonly #byHash = new Map<string, PolicyQuorums | undefined>();
  /** By the digest of the part of a text that matters. Most versions share it. */
  readonly #byText = new Map<string, PolicyQuorums | undefined>();

  constructor(read: ReadPolicy, period: ClosedPeriod) {
    this.#read = read;
    this.#period = period;
  }

  /** Returns undefined if the policy cannot be read. */
  async of(hash: string): Promise<PolicyQuorums | undefined> {
    if (!this.#byHash.has(hash)) this.#byHash.set(hash, await this.#load(hash));
    return this.#byHash.get(hash);
  }

  /** The quorum rules of every policy that was asked for, each once. */
  get rules(): QuorumRule[] {
    const all = [...this.#byText.values()].flatMap((policy) => policy?.quorums ?? []);
    return [...new Map(all.map((rule) => [JSON.stringify(rule), rule])).values()];
  }

  /** The hashes that were asked for in vain. */
  get unread(): string[] {
    return [...this.#byHash].flatMap(([hash, policy]) => (policy === undefined ? hash : []));
  }

  async #load(hash: string): Promise<PolicyQuorums | undefined> {
    const bytes = await this.#read(hash);
    if (bytes === undefined) return undefined;
    const short = new ListItems(bytes, ['rules', 'keys']).keeping((item) => MAY_MATTER.test(item));
    return this.#byText.getOrInsertComputed(
      digest('sha256', short),
      () => quorumsIn(short, this.#period) ?? quorumsIn(bytes, this.#period),
    );
  }
}

export function rulesOnKey(rules: readonly QuorumRule[], key: string): QuorumRule[] {
  const segments = key.split('/');
  return rules.filter(({ keys }) => keys.some((pattern) => matchesPattern(pattern, segments)));
}

export function guardsOperation({ operations }: QuorumRule, operation: string): boolean {
  const alike = ALIKE.find((set) => set.has(operation)) ?? new Set([operation]);
  return operations.some((one) => alike.has(one));
}

function quorumsIn(bytes: Uint8Array, { since, until }: ClosedPeriod): PolicyQuorums | undefined {
  const policy = writtenPolicyOf(bytes);
  if (policy === undefined) return undefined;
  const { rules = [] } = policy;
  const quorums = rules
    .filter(({ quorum }) => quorum !== undefined)
    .filter((rule) => !(Date.parse(rule['not-after'] ?? '') <= Date.parse(since)))
    .filter((rule) => !(Date.parse(rule['not-before'] ?? '') >= Date.parse(until)))
    .map(({ id, keys = [], operations }) => ({ id, keys: keys.map(parseKeyPattern), operations }));
  const emergencyRules = new Set(rules.filter(({ emergency }) => emergency).map(({ id }) => id));
  return { quorums, emergencyRules };
}
