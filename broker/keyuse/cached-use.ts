/**
 * Keeps the data needed to authorise a retry of a cached response. Tens of thousands are cached, so similar uses share
 * most of it.
 */

import type { DecisionInputs } from '../../policy/decision.ts';
import { contextEntries, isSameContext } from '../../policy/names/request-context.ts';
import type { Caller } from '../identity/caller.ts';
import type { Call } from './idempotency/call.ts';
import type { RepeatableResult } from './idempotency/retry-state.ts';
import type { Permitted } from './use.ts';

/** A permitted use without its `Call`, which would keep the whole request in memory. */
type UseSnapshot = Omit<Permitted, 'call' | 'guesses'>;

/** The fields that differ between otherwise identical uses. */
type PerUseFields = Pick<DecisionInputs, 'now' | 'clockDoubtMs' | 'bytes' | 'digest'>;

export type AuthoriseRetry = (release: CachedUse, caller: Caller, call: Call) => Promise<void>;

/** The approximate memory that a typed request's facts, or an encryption context, occupy. */
const TYPED_FACTS_BYTES = 2048;

export class CachedUse implements RepeatableResult {
  readonly request: string | undefined;
  /** The leaf index of the use's audit entry, or undefined if it has none. */
  readonly repeats: number | undefined;
  /** The rule under which the result was released. */
  readonly rule: string;
  readonly #authoriseRetry: AuthoriseRetry;
  readonly #snapshot: UseSnapshot;
  readonly #now: number;
  readonly #clockDoubtMs: number;
  readonly #contentBytes: number;
  readonly #digest: string | undefined;

  constructor(
    authoriseRetry: AuthoriseRetry,
    snapshot: UseSnapshot,
    moment: PerUseFields,
    request: string | undefined,
    repeats: number | undefined,
    rule: string,
  ) {
    this.request = request;
    this.repeats = repeats;
    this.rule = rule;
    this.#authoriseRetry = authoriseRetry;
    this.#snapshot = snapshot;
    this.#now = moment.now;
    this.#clockDoubtMs = moment.clockDoubtMs;
    this.#contentBytes = moment.bytes;
    this.#digest = moment.digest;
  }

  get bytes(): number {
    const { typed, context, encryption } = this.#snapshot.decisionInputs;
    const factsBytes = (typed ?? encryption) === undefined ? (this.#digest?.length ?? 0) : TYPED_FACTS_BYTES;
    if (context === undefined) return factsBytes;
    return contextEntries(context).reduce((sum, [, text]) => sum + 2 * text.length, factsBytes);
  }

  get before(): UseSnapshot {
    const moment: PerUseFields = {
      now: this.#now,
      clockDoubtMs: this.#clockDoubtMs,
      bytes: this.#contentBytes,
      digest: this.#digest,
    };
    return { ...this.#snapshot, decisionInputs: { ...this.#snapshot.decisionInputs, ...moment } };
  }

  handOut(caller: Caller, call: Call): Promise<void> {
    return this.#authoriseRetry(this, caller, call);
  }
}

/** How many distinct recent uses are remembered per connection. */
const MAX_SNAPSHOTS = 4;

export class UseSnapshots {
  readonly #latest = new WeakMap<Caller, UseSnapshot[]>();

  /** Returns a snapshot equal to `permitted`, except that its `PerUseFields` may come from an earlier use. */
  of(permitted: Permitted): UseSnapshot {
    const { caller } = permitted;
    // A caller object created for a single request is never seen again, so do not cache for it.
    const latest = caller.over === undefined ? this.#latest.getOrInsertComputed(caller, () => []) : [];
    const known = latest.find((snapshot) => isAlike(snapshot, permitted));
    if (known !== undefined) return known;
    const { call: _call, guesses: _guesses, ...snapshot } = permitted;
    if (permitted.decisionInputs.typed === undefined && latest.unshift(snapshot) > MAX_SNAPSHOTS)
      latest.pop();
    return snapshot;
  }
}

/** Compares all fields generically, so that a field added later cannot be missed. */
function isAlike(snapshot: UseSnapshot, permitted: Permitted): boolean {
  return (
    isSame(
      snapshot,
      permitted,
      (name) => name === 'call' || name === 'guesses' || name === 'decisionInputs',
    ) &&
    isSame(
      snapshot.decisionInputs,
      permitted.decisionInputs,
      (name) =>
        name === 'now' ||
        name === 'clockDoubtMs' ||
        name === 'bytes' ||
        name === 'digest' ||
        name === 'context',
    ) &&
    isSameContext(snapshot.decisionInputs.context, permitted.decisionInputs.context)
  );
}

function isSame<T extends object>(one: T, other: T, isLeftOut: (name: string) => boolean): boolean {
  let unmatched = 0;
  for (const name in one) {
    if (isLeftOut(name)) continue;
    if (one[name] !== other[name]) return false;
    if (one[name] !== undefined) unmatched++;
  }
  for (const name in other) if (!isLeftOut(name) && other[name] !== undefined) unmatched--;
  return unmatched === 0;
}
