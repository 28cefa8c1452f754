/** Supports work that runs on the cluster leader but that operators can start and monitor at any broker. */

import { z } from 'zod';
import type { Cluster } from '../../state/cluster/cluster.ts';
import { BLOCKER, type Blocker } from '../blockers/blocker.ts';

const MAX_NOTES = 32;
const MAX_KEYS = 64;
const MAX_TEXT_LENGTH = 400;

const NOTES = z.array(
  z.object({
    about: z.string(),
    problem: z.string(),
    awaited: z.string(),
    until: z.number().optional(),
    // A leader of an adjacent release may know other blockers.
    blocker: BLOCKER.optional().catch(undefined),
    keys: z.array(z.string()).optional(),
  }),
);

/** Describes why a task is waiting. */
export type LeaderNote = z.infer<typeof NOTES>[number];

/** Waits until `holds` is true after a database poll, `limitMs` passes, or `signal` aborts. Never rejects. */
export async function waitForCluster(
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

export function onBecomingLeader(cluster: Cluster, run: () => void): Disposable {
  let was = false;
  return cluster.watch(() => {
    const isNew = cluster.isLeader && !was;
    was = cluster.isLeader;
    if (isNew) run();
  });
}

/** Publishes why the leader's tasks are waiting, so that every broker can show it. */
export class LeaderNotes implements Disposable {
  readonly #cluster: Cluster;
  readonly #name: string;
  readonly #reporting: Disposable;
  readonly #read = new WeakMap<object, readonly LeaderNote[]>();

  constructor(cluster: Cluster, name: string, own: () => readonly LeaderNote[]) {
    this.#cluster = cluster;
    this.#name = name;
    const cut = (note: LeaderNote): LeaderNote => ({
      ...note,
      problem: note.problem.slice(0, MAX_TEXT_LENGTH),
      ...(note.blocker && { blocker: forPeers(note.blocker, cluster.origin) }),
      ...(note.keys && { keys: note.keys.slice(0, MAX_KEYS) }),
    });
    this.#reporting = cluster.report(name, () =>
      cluster.isLeader ? own().slice(0, MAX_NOTES).map(cut) : [],
    );
  }

  /** Returns the leader's note on a task, if the leader is another broker. */
  about(what: string): LeaderNote | undefined {
    for (const { origin, isLive, reports } of this.#cluster.peers()) {
      if (!this.#read.has(reports)) this.#read.set(reports, NOTES.safeParse(reports[this.#name]).data ?? []);
      const note = isLive ? this.#read.get(reports)!.find(({ about }) => about === what) : undefined;
      if (note !== undefined) return withBlocker(note, origin);
    }
    return undefined;
  }

  [Symbol.dispose](): void {
    this.#reporting[Symbol.dispose]();
  }
}

function forPeers({ advice: _advice, ...blocker }: Blocker, leader: string): Blocker {
  const fact = blocker.fact.slice(0, MAX_TEXT_LENGTH);
  return blocker.id === 'key-change-postponed' ? { ...blocker, fact, leader } : { ...blocker, fact };
}

/** A problem that arrives only as text still raises an alarm. */
function withBlocker(note: LeaderNote, reportedBy: string): LeaderNote {
  if (note.problem === '' && note.blocker === undefined) return note;
  const blocker: Blocker = {
    ...(note.blocker ?? { id: 'key-change-blocked', fact: note.problem }),
    reportedBy,
  };
  return { ...note, blocker };
}
