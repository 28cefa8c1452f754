/** What is kept of a use while its result can be asked for again. Tens of thousands are: those that were alike share most of it. */

import type { Circumstances } from '../../policy/decision.ts';
import type { Caller } from '../identity/caller.ts';
import type { Call } from './idempotency/call.ts';
import type { Released } from './idempotency/request-use.ts';
import type { Permitted } from './use.ts';

/** A permitted use without its call, which would keep the whole request. */
type Grounds = Omit<Permitted, 'call'>;

/** What differs from one use to the next. */
type Moment = Pick<Circumstances, 'now' | 'clockDoubtMs' | 'bytes'>;

export type HandOut = (release: Release, caller: Caller, call: Call) => Promise<void>;

/** About what the facts of a typed request keep. */
const TYPED_FACTS_BYTES = 2048;

export class Release implements Released {
  /** Its id. */
  readonly request: string | undefined;
  /** Leaf index of the entry that tells of the use; undefined: it leaves none. */
  readonly repeats: number | undefined;
  readonly #handOut: HandOut;
  readonly #grounds: Grounds;
  readonly #now: number;
  readonly #clockDoubtMs: number;
  readonly #contentBytes: number;

  constructor(
    handOut: HandOut,
    grounds: Grounds,
    moment: Moment,
    request: string | undefined,
    repeats: number | undefined,
  ) {
    this.request = request;
    this.repeats = repeats;
    this.#handOut = handOut;
    this.#grounds = grounds;
    this.#now = moment.now;
    this.#clockDoubtMs = moment.clockDoubtMs;
    this.#contentBytes = moment.bytes;
  }

  get bytes(): number {
    return this.#grounds.circumstances.typed === undefined ? 0 : TYPED_FACTS_BYTES;
  }

  /** The use as it was permitted. */
  get before(): Grounds {
    const moment: Moment = { now: this.#now, clockDoubtMs: this.#clockDoubtMs, bytes: this.#contentBytes };
    return { ...this.#grounds, circumstances: { ...this.#grounds.circumstances, ...moment } };
  }

  handOut(caller: Caller, call: Call): Promise<void> {
    return this.#handOut(this, caller, call);
  }
}

/** Of one connection: its latest kinds of use. */
const KEPT = 4;

export class SharedGrounds {
  readonly #latest = new WeakMap<Caller, Grounds[]>();

  /** Equal to `permitted` in every field but those of the `Moment`, which are an earlier use's. */
  of(permitted: Permitted): Grounds {
    const { caller } = permitted;
    // A caller that was made for one request does not come again.
    const latest = caller.over === undefined ? this.#latest.getOrInsertComputed(caller, () => []) : [];
    const known = latest.find((grounds) => isAlike(grounds, permitted));
    if (known !== undefined) return known;
    const { call: _call, ...grounds } = permitted;
    if (permitted.circumstances.typed === undefined && latest.unshift(grounds) > KEPT) latest.pop();
    return grounds;
  }
}

/** By whatever fields they have, so that none that is added one day can be forgotten here. */
function isAlike(grounds: Grounds, permitted: Permitted): boolean {
  return (
    isSame(grounds, permitted, (name) => name === 'call' || name === 'circumstances') &&
    isSame(
      grounds.circumstances,
      permitted.circumstances,
      (name) => name === 'now' || name === 'clockDoubtMs' || name === 'bytes',
    )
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
