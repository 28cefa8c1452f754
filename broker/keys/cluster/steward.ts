/** For work that the steward does, and that operators command and watch at any broker. */

import { z } from 'zod';
import type { Cluster } from '../../state/cluster/cluster.ts';

/** So many go with a heartbeat. */
const MOST_NOTES = 32;
const LONGEST_TEXT = 400;

const NOTES = z.array(
  z.object({ about: z.string(), problem: z.string(), awaited: z.string(), until: z.number().optional() }),
);

/** What a piece of work waits for, in words. */
export type Note = z.infer<typeof NOTES>[number];

/** Resolves after the first look at the database after which it holds, at the limit, or with `signal`. Never rejects. */
export async function until(
  cluster: Pick<Cluster, 'watch'>,
  holds: () => boolean,
  limitMs: number,
  signal?: AbortSignal,
): Promise<void> {
  if (holds() || signal?.aborted === true) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const end = (): void => resolve();
  using waiting = new DisposableStack();
  waiting.adopt(setTimeout(end, limitMs), clearTimeout);
  waiting.use(cluster.watch(() => holds() && end()));
  signal?.addEventListener('abort', end);
  waiting.defer(() => signal?.removeEventListener('abort', end));
  await promise;
}

/** `run` is called whenever this broker has become the steward. */
export function onTakingOver(cluster: Cluster, run: () => void): Disposable {
  let was = false;
  return cluster.watch(() => {
    const isNew = cluster.isSteward && !was;
    was = cluster.isSteward;
    if (isNew) run();
  });
}

/** Tells the others what this broker's work waits for while it is the steward, and hears the same of them. */
export class StewardNotes implements Disposable {
  readonly #cluster: Cluster;
  readonly #name: string;
  readonly #reporting: Disposable;
  readonly #read = new WeakMap<object, readonly Note[]>();

  constructor(cluster: Cluster, name: string, own: () => readonly Note[]) {
    this.#cluster = cluster;
    this.#name = name;
    const cut = (note: Note): Note => ({ ...note, problem: note.problem.slice(0, LONGEST_TEXT) });
    this.#reporting = cluster.report(name, () =>
      cluster.isSteward ? own().slice(0, MOST_NOTES).map(cut) : [],
    );
  }

  /** Of another broker that is the steward. */
  about(what: string): Note | undefined {
    for (const { isLive, reports } of this.#cluster.peers()) {
      if (!this.#read.has(reports)) this.#read.set(reports, NOTES.safeParse(reports[this.#name]).data ?? []);
      const note = isLive ? this.#read.get(reports)!.find(({ about }) => about === what) : undefined;
      if (note !== undefined) return note;
    }
    return undefined;
  }

  [Symbol.dispose](): void {
    this.#reporting[Symbol.dispose]();
  }
}
