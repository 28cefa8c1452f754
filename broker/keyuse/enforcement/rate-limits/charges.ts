/** Computes the charges of one use against a rule's limits, and encodes them for the audit entry. */

import { periodCounter } from '../../../../policy/counting/calendar-period.ts';
import { MAX_CHARGES_BYTES } from '../../../../policy/counting/charges-size.ts';
import type { Limit, LimitScope } from '../../../../policy/decision.ts';
import { counterSubject } from '../../../../policy/rule/counter-subject.ts';
import type { EntryValue } from '../../../audit/entry/entry.ts';
import type { ChargedPeriod } from './period-selector.ts';

export interface Charge {
  readonly limit: Limit;
  /** A SPIFFE ID, a key name, both joined by a space, a trust domain, or empty for a per-rule limit. */
  readonly subject: string;
  /** 1, or a number of bytes. */
  readonly amount: number;
  /** Required for a calendar limit. */
  readonly period?: ChargedPeriod | undefined;
  /** The ids of other rate limits whose uses count for this one. */
  readonly formerWindows?: readonly string[];
  /** What the subject has used of other budgets that count for this one. Infinity if such a count was lost. */
  readonly carried?: number;
}

interface LimitedUse {
  readonly spiffeId: string;
  readonly onBehalfOf?: string | undefined;
  readonly key: string;
  /** The size of the input or of the requested output. See `DecisionInputs.bytes`. */
  readonly bytes: number;
}

/** A charge read from the audit log. It can be recounted without the policy that was active at the time. */
export interface LoggedCharge {
  readonly counter: string;
  readonly subject: string;
  readonly amount: number;
  /** Undefined for a budget. */
  readonly perMs: number | undefined;
}

/** The encoded scopes. A limit from one of the subject's own rules uses upper case. */
const LETTERS = {
  workload: 'w',
  key: 'k',
  'workload-and-key': 'b',
  'trust-domain': 'd',
  rule: 'r',
  subject: 's',
} as const satisfies Record<LimitScope, string>;
const SCOPES: ReadonlyMap<unknown, LimitScope> = new Map(
  Object.entries(LETTERS).map(([scope, letter]) => [letter, scope as LimitScope]),
);

export function chargesFor(limits: readonly Limit[], use: LimitedUse): readonly Charge[] {
  return limits.map((limit) => ({
    limit,
    subject: counterSubject(limit, use.spiffeId, use.key, use.onBehalfOf),
    amount: limit.unit === 'bytes' ? use.bytes : 1,
  }));
}

/** @throws TypeError for a calendar limit without a period */
export function counterOf({ limit, period }: Charge): string {
  if (limit.calendar === undefined) return limit.id;
  if (period === undefined) throw new TypeError(`the charge to \`${limit.id}\` has no period`);
  return periodCounter(limit.id, period.name);
}

/**
 * Encodes charges for an entry's `inputs.charges`: the common prefix of the counter names, then `[rest of the name,
 * scope, amount, milliseconds]` for each charge, with 0 milliseconds for a budget. Subjects are omitted because the
 * entry already has the SPIFFE ID and the key. No charges give an empty list. Call it before reserving anything.
 *
 * @throws TypeError if the result does not fit in an entry
 */
export function encodeCharges(charges: readonly Charge[]): readonly EntryValue[] {
  if (charges.length === 0) return [];
  const prefix = commonPrefix(charges.map(counterOf));
  const encoded = [
    prefix,
    ...charges.map((charge) => {
      const { by, isOfSubject, perMs = 0 } = charge.limit;
      const letter = isOfSubject === true ? LETTERS[by].toUpperCase() : LETTERS[by];
      return [counterOf(charge).slice(prefix.length), letter, charge.amount, perMs];
    }),
  ];
  if (Buffer.byteLength(JSON.stringify(encoded)) > MAX_CHARGES_BYTES)
    throw new TypeError('the limits of one rule do not fit into an entry');
  return encoded;
}

/** Reverses `encodeCharges`. @throws TypeError if the input is malformed */
export function decodeCharges(
  encoded: unknown,
  spiffeId: string,
  key: string,
  onBehalfOf?: string,
): readonly LoggedCharge[] {
  if (!Array.isArray(encoded)) throw new TypeError('charges must be a list');
  const [prefix, ...items]: unknown[] = encoded;
  if (prefix === undefined) return [];
  if (typeof prefix !== 'string')
    throw new TypeError('charges must begin with the common prefix of their names');
  return items.map((item) => {
    if (!Array.isArray(item) || item.length !== 4) throw new TypeError('a charge must have four parts');
    const [rest, letter, amount, perMs]: unknown[] = item;
    const isOfSubject = onBehalfOf !== undefined && typeof letter === 'string' && !SCOPES.has(letter);
    const by = SCOPES.get(isOfSubject ? letter.toLowerCase() : letter);
    if (typeof rest !== 'string' || by === undefined || !isCount(amount) || !isCount(perMs))
      throw new TypeError('a charge must be [rest of the name, scope, amount, milliseconds]');
    return {
      counter: prefix + rest,
      subject: counterSubject({ by, isOfSubject }, spiffeId, key, onBehalfOf),
      amount,
      perMs: perMs === 0 ? undefined : perMs,
    };
  });
}

/** The prefix ends at a slash, so that it cannot split a surrogate pair. */
function commonPrefix(names: readonly string[]): string {
  const first = names[0] ?? '';
  let length = first.length;
  for (const name of names) {
    while (!name.startsWith(first.slice(0, length))) length--;
  }
  return first.slice(0, first.slice(0, length).lastIndexOf('/') + 1);
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
