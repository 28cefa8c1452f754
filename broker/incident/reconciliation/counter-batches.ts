/** Decides which of a token's counters are read together, and which of those readings pause the token. */

import type { CounterSource } from '../../../hsm-adapters/protocol/worker-frames.ts';
import type { Tally } from '../../../hsm-adapters/supervisor/use-meter.ts';

/** Each counter costs a round trip to the HSM. */
const BATCH = 16;
/** An HTTPS request is slower than reading an attribute, and a count is exact only if it is read within the pause. */
const PAUSED_API_BATCH = 4;
/** Bounds how long a scheduled round delays requests, however many keys are in use. */
const SCHEDULED_PAUSES = 4;

interface Batch {
  readonly ckaIds: readonly string[];
  readonly needsPause: boolean;
}

/**
 * Only keys that were used since the previous round need a pause, so idle versions delay no request. A scheduled round
 * pauses for those that have waited longest. It reads the others without one, which is exact unless they are in use.
 */
export class CounterBatches {
  /** Each key's `asked` at the start of the previous round. */
  readonly #asked = new Map<string, number>();
  /** The latest round that paused for each key. */
  readonly #pausedIn = new Map<string, number>();
  #round = 0;

  /** Call once per round. A round on demand pauses for every used key, because its caller relies on the result. */
  plan(
    source: CounterSource,
    ckaIds: readonly string[],
    tallyOf: (ckaId: string) => Tally,
    isOnDemand: boolean,
  ): readonly Batch[] {
    const idle: string[] = [];
    const used: string[] = [];
    for (const ckaId of ckaIds) {
      const { asked, own, pending } = tallyOf(ckaId);
      // Every key has had a self-test before the first round.
      const isIdle = pending === 0 && asked === (this.#asked.get(ckaId) ?? own);
      (isIdle ? idle : used).push(ckaId);
      this.#asked.set(ckaId, asked);
    }
    const size = source === 'api' ? PAUSED_API_BATCH : BATCH;
    used.sort((a, b) => (this.#pausedIn.get(a) ?? 0) - (this.#pausedIn.get(b) ?? 0));
    const paused = used.splice(0, isOnDemand ? used.length : SCHEDULED_PAUSES * size);
    this.#round += 1;
    for (const ckaId of paused) this.#pausedIn.set(ckaId, this.#round);
    return [...split([...idle, ...used], BATCH, false), ...split(paused, size, true)];
  }
}

function split(ckaIds: readonly string[], size: number, needsPause: boolean): Batch[] {
  const length = Math.ceil(ckaIds.length / size);
  return Array.from({ length }, (_, i) => ({ ckaIds: ckaIds.slice(i * size, (i + 1) * size), needsPause }));
}
