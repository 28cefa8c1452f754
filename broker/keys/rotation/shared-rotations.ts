/** Rotations in a cluster: the steward takes the steps, and every broker knows how far they are and what they wait for. */

import type { Cluster } from '../../state/cluster/cluster.ts';
import { PlanRows } from '../../state/tables/plan-rows.ts';
import { type RotationRow, RotationRows } from '../../state/tables/rotation-rows.ts';
import { type Note, onTakingOver, StewardNotes, until } from '../cluster/steward.ts';

/** Long enough for a steward that has died to be succeeded. */
const ATTEND_MS = 8000;

interface Driven {
  /** Goes on as the store says, with these keys or with all. */
  readonly takeOver: (keys?: readonly string[]) => Promise<void>;
  readonly wakeAll: () => void;
  /** Those that wait for something else than their time; those with a problem first. */
  readonly waiting: () => readonly (readonly [RotationRow, Omit<Note, 'about'>])[];
}

/** What was said of one step is not shown for the next. */
const about = ({ key, step, since }: RotationRow): string => `${key} ${step} ${since}`;

export class SharedRotations implements Disposable {
  readonly #cluster: Cluster;
  readonly #opened = new DisposableStack();
  readonly #notes: StewardNotes;

  constructor(cluster: Cluster, { takeOver, wakeAll, waiting }: Driven) {
    this.#cluster = cluster;
    const notes = () => waiting().map(([row, note]) => ({ ...note, about: about(row) }));
    this.#notes = this.#opened.use(new StewardNotes(cluster, 'rotations', notes));
    this.#opened.use(onTakingOver(cluster, wakeAll));
    this.#opened.use(cluster.follow(PlanRows, () => takeOver()));
    const following = cluster.follow(RotationRows, async (calls) => {
      if (calls.length === 0) await takeOver();
      const keys = calls.flatMap(({ parameters: [first = []] }) =>
        typeof first === 'object' && 'key' in first ? first.key : first,
      );
      for (const key of new Set(keys)) await takeOver([key]);
    });
    this.#opened.use(following);
  }

  /** What the steward says of it; undefined: this broker is the steward. */
  noteOf(row: RotationRow): Omit<Note, 'about'> | undefined {
    if (this.#cluster.isSteward) return undefined;
    return this.#notes.about(about(row)) ?? { problem: '', awaited: '' };
  }

  /** Resolves when the steward has done what is due, has said what keeps it, or takes long. */
  attended(isDone: () => boolean): Promise<void> {
    const cluster = this.#cluster;
    return until(cluster, () => isDone() || cluster.isSteward || cluster.obstacle !== undefined, ATTEND_MS);
  }

  [Symbol.dispose](): void {
    this.#opened.dispose();
  }
}
