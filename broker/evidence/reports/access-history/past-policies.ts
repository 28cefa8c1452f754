/** Loads stored policies, and only as much of each as a question needs: a policy with 3,000 rules takes up to a second. */

import { hash as digest } from 'node:crypto';
import type { WrittenChange } from '../../../../policy/diff/fact-gains.ts';
import { loadPolicy, MAX_POLICY_BYTES } from '../../../../policy/load/load.ts';
import { type PolicyText, readPolicyText } from '../../../../policy/load/policy-text.ts';
import { canonical } from '../../../../policy/names/canonical.ts';
import { People } from '../../../../policy/review/people.ts';
import type { WrittenPolicy } from '../../../../policy/schema/schema.ts';
import { ListItems } from '../../../../policy/source/list-items.ts';
import { composePolicy } from '../../../../policy/tenants/compose.ts';
import type { ReadPolicy } from '../stored-policy.ts';

const NO_POLICY = Buffer.from('version: 1\n');
/** The sections that can have thousands of items. No item of these refers to another. */
const LONG_LISTS = ['rules', 'keys'];
/** Only a rule that issues certificates can link a login to a SPIFFE ID. A backslash may hide the operation's name. */
const MAY_LINK_NAMES = /sign-certificate|\\/;
const MAY_HAVE_QUORUM = /quorum|\\/;

/** The empty hash stands for a policy that grants nothing. A method returns undefined if a text is not available. */
export class PastPolicies {
  readonly #read: ReadPolicy;
  readonly #texts = new LastTwo<Uint8Array | undefined>();
  readonly #loaded = new LastTwo<PolicyText | undefined>();
  /** By the digest of the part of a text that says who is who. Most versions share it. */
  readonly #people = new Map<string, People | undefined>();

  constructor(read: ReadPolicy) {
    this.#read = read;
  }

  bytes(hash: string): Promise<Uint8Array | undefined> {
    return this.#texts.get(hash, async () => (hash === '' ? NO_POLICY : await this.#read(hash)));
  }

  /** Loads the whole policy. */
  text(hash: string): Promise<PolicyText | undefined> {
    return this.#loaded.get(hash, async () => {
      const bytes = await this.bytes(hash);
      const text = bytes && readPolicyText(bytes, { isInForce: true });
      return text?.loaded.issues.length === 0 ? text : undefined;
    });
  }

  /** Returns the names that a policy links. Its `all` lacks the administrators, whom no policy names. */
  async people(hash: string): Promise<People | undefined> {
    const bytes = await this.bytes(hash);
    if (bytes === undefined) return undefined;
    const short = new ListItems(bytes, LONG_LISTS).keeping((item) => MAY_LINK_NAMES.test(item));
    return this.#people.getOrInsertComputed(
      digest('sha256', short),
      () => peopleIn(short) ?? peopleIn(bytes),
    );
  }

  /** Returns two policies as written, without the rules and key entries that `rankChange` does not need. */
  async differingParts(before: string, after: string): Promise<WrittenChange | undefined> {
    const old = await this.bytes(before);
    const next = old && (await this.bytes(after));
    if (old === undefined || next === undefined) return undefined;
    const oldItems = new ListItems(old, LONG_LISTS);
    const nextItems = new ListItems(next, LONG_LISTS);
    const parts = writtenPair(oldItems.without(nextItems), nextItems.without(oldItems));
    if (parts === undefined) return writtenPair(old, next);
    if (!changesVoters(parts)) return parts;
    const changed = new Set(parts.after.rules?.map(({ id }) => id));
    const guarded = writtenPolicyOf(nextItems.without(oldItems, (item) => MAY_HAVE_QUORUM.test(item)));
    if (guarded === undefined) return writtenPair(old, next);
    const { rules = [] } = guarded;
    const oldRules = [...(parts.before.rules ?? []), ...rules.filter(({ id }) => !changed.has(id))];
    return { before: { ...parts.before, rules: oldRules }, after: { ...parts.after, rules } };
  }
}

/** Each policy is compared with the one before it, and then with the one after it. */
class LastTwo<Value> {
  readonly #values = new Map<string, Promise<Value>>();

  get(key: string, compute: () => Promise<Value>): Promise<Value> {
    const value = this.#values.get(key) ?? compute();
    this.#values.delete(key);
    this.#values.set(key, value);
    for (const old of [...this.#values.keys()].slice(0, -2)) this.#values.delete(old);
    return value;
  }
}

function peopleIn(bytes: Uint8Array): People | undefined {
  const loaded = loadPolicy(bytes, { isInForce: true });
  return loaded.issues.length === 0 ? new People(loaded) : undefined;
}

/** Returns a policy as written, with its tenants' files. Undefined if this release cannot read it. */
export function writtenPolicyOf(bytes: Uint8Array): WrittenPolicy | undefined {
  const composed = composePolicy(bytes, {}, MAX_POLICY_BYTES);
  return composed.ok ? (composed.written as WrittenPolicy) : undefined;
}

function writtenPair(before: Uint8Array, after: Uint8Array): WrittenChange | undefined {
  const old = writtenPolicyOf(before);
  const next = writtenPolicyOf(after);
  return old && next && { before: old, after: next };
}

function changesVoters({ before, after }: WrittenChange): boolean {
  return canonical([before.approvers, before.groups]) !== canonical([after.approvers, after.groups]);
}
