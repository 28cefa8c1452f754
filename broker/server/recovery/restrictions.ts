/** Tracks the restrictions that operators imposed and lifted, as recorded in audit entries. */

import type { Entry } from '../../audit/entry/entry-format.ts';

/** `begun` means that the change is about to be applied. */
type ChangeStage = 'begun' | 'made' | 'unknown' | 'not-made';

/** Returns undefined if the change was denied and so never began. */
export function stageOf({ decision, performed, detail }: Entry): ChangeStage | undefined {
  if (decision !== 'allow') return undefined;
  if (detail?.['stage'] === 'begun') return 'begun';
  if (performed === 'no') return 'not-made';
  return performed === 'yes' ? 'made' : 'unknown';
}

export interface EntryPosition {
  readonly leafIndex: number;
  /** RFC 3339. */
  readonly time: string;
}

export function entryPosition({ leaf, time }: Entry): EntryPosition {
  return { leafIndex: leaf, time };
}

interface ActiveRestriction<T> extends EntryPosition {
  readonly value: T;
}

interface LiftedRestriction extends EntryPosition {
  readonly about: string;
}

interface Subject<T> {
  held: ActiveRestriction<T> | undefined;
  lifted?: EntryPosition | undefined;
  /** An unfinished change, with the restriction that applied before it. */
  tentative?: { readonly leafIndex: number; readonly before: ActiveRestriction<T> | undefined } | undefined;
}

/**
 * Fails closed: a restriction applies once begun unless its final entry reports failure, and is lifted only by an
 * entry that confirms success.
 */
export class Restrictions<T> {
  readonly #subjects = new Map<string, Subject<T>>();

  /** Applies an entry that imposes a restriction. */
  forbid(about: string, value: T, entry: Entry): void {
    const subject = this.#of(about);
    const place = entryPosition(entry);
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

  /** Applies an entry that lifts a restriction. */
  allow(about: string, entry: Entry): void {
    if (stageOf(entry) !== 'made') return;
    this.#subjects.set(about, { held: undefined, lifted: entryPosition(entry) });
  }

  *held(): Generator<ActiveRestriction<T> & { readonly about: string }> {
    for (const [about, { held }] of this.#subjects) if (held !== undefined) yield { about, ...held };
  }

  /** Yields the subjects whose latest change lifted a restriction. */
  *lifted(): Generator<LiftedRestriction> {
    for (const [about, { held, lifted }] of this.#subjects)
      if (held === undefined && lifted !== undefined) yield { about, ...lifted };
  }

  /**
   * Yields the lifted restrictions that the state still has, for kinds that have no start entry. A row that is newer
   * than the lifting is a new restriction, whose entry a crash kept out of the log.
   * @param storedAt returns the time of the subject's row, if there is one
   */
  *revived(storedAt: (about: string) => string | undefined): Generator<LiftedRestriction> {
    for (const lifted of this.lifted()) {
      const time = storedAt(lifted.about);
      if (time !== undefined && time < lifted.time) yield lifted;
    }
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
