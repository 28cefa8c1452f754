/** Reads from entries what operators have forbidden and allowed again. */

import type { Entry } from '../../audit/entry/entry-format.ts';

/** What an entry says of a change that an operator asked for. */
type ChangeStage =
  /** It is about to be made. */
  | 'begun'
  | 'made'
  /** It is not known whether it was made. */
  | 'unknown'
  | 'not-made';

/** Undefined: it was refused, and so never begun. */
export function stageOf({ decision, performed, detail }: Entry): ChangeStage | undefined {
  if (decision !== 'allow') return undefined;
  if (detail?.['stage'] === 'begun') return 'begun';
  if (performed === 'no') return 'not-made';
  return performed === 'yes' ? 'made' : 'unknown';
}

export interface Place {
  readonly leafIndex: number;
  /** RFC 3339. */
  readonly time: string;
}

export function placeOf({ leaf, time }: Entry): Place {
  return { leafIndex: leaf, time };
}

interface Held<T> extends Place {
  readonly value: T;
}

interface Subject<T> {
  held: Held<T> | undefined;
  lifted?: Place | undefined;
  /** A change that is begun and has no end yet, and what held before it. */
  tentative?: { readonly leafIndex: number; readonly before: Held<T> | undefined } | undefined;
}

/**
 * What is forbidden, by subject, after the entries that were looked at so far. What was begun holds unless its end says that
 * it was not made; what is allowed again is so only where its end says that it was: an outcome that nobody knows forbids.
 */
export class Restrictions<T> {
  readonly #subjects = new Map<string, Subject<T>>();

  /** An entry about a change that forbids. */
  forbid(about: string, value: T, entry: Entry): void {
    const subject = this.#of(about);
    const place = placeOf(entry);
    const stage = stageOf(entry);
    if (stage === undefined) return;
    if (stage === 'not-made') {
      if (subject.tentative !== undefined && entry.detail?.['begun'] === subject.tentative.leafIndex)
        subject.held = subject.tentative.before;
      subject.tentative = undefined;
      return;
    }
    const before = subject.held;
    subject.held = { value, ...place };
    subject.tentative = stage === 'begun' ? { leafIndex: place.leafIndex, before } : undefined;
  }

  /** An entry about a change that allows again. */
  allow(about: string, entry: Entry): void {
    if (stageOf(entry) !== 'made') return;
    this.#subjects.set(about, { held: undefined, lifted: placeOf(entry) });
  }

  /** What is forbidden now. */
  *held(): Generator<Held<T> & { readonly about: string }> {
    for (const [about, { held }] of this.#subjects) if (held !== undefined) yield { about, ...held };
  }

  /** What was forbidden, and is allowed again by the last word about it. */
  *lifted(): Generator<Place & { readonly about: string }> {
    for (const [about, { held, lifted }] of this.#subjects)
      if (held === undefined && lifted !== undefined) yield { about, ...lifted };
  }

  #of(about: string): Subject<T> {
    let subject = this.#subjects.get(about);
    if (subject === undefined) {
      subject = { held: undefined };
      this.#subjects.set(about, subject);
    }
    return subject;
  }
}
