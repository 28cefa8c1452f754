/** Plants each bug in turn, and runs seeds until one shows a violation. It never runs a bug's own scenario. */

import { replays, simulate } from '../simulate.ts';

/** The share of the catalogue that random seeds must catch. */
export const TARGET_SHARE = 0.85;

export interface Hunt {
  readonly bug: string;
  runs: number;
  seconds: number;
  /** The violation that caught it. */
  failure?: string;
  /** The violations that occur without the bug too, and so do not count. */
  readonly unplanted: string[];
}

/** Returns the simulator's `--minutes` or `--seeds` for the rest of a hunt, or undefined if it is over. */
type Budget = (soFar: Hunt) => string[] | undefined;

async function hunt(bug: string, budget: Budget): Promise<Hunt> {
  const soFar: Hunt = { bug, runs: 0, seconds: 0, unplanted: [] };
  while (budget(soFar) !== undefined) {
    const { failures, runs, seconds } = await simulate(['--bail', '--no-shrink', ...budget(soFar)], bug);
    soFar.runs += runs;
    soFar.seconds += seconds;
    const [failure] = failures;
    if (failure === undefined) break;
    const [, scenario] = /--replay '(.*)'$/.exec(failure);
    const control = await simulate(replays([scenario]));
    if (control.failures.length === 0) return { ...soFar, failure };
    soFar.unplanted.push(failure);
  }
  return soFar;
}

export async function huntEach(
  bugs: readonly string[],
  budget: Budget,
  jobs: number,
  onEnd: (hunt: Hunt) => void,
): Promise<void> {
  const queue = bugs.values();
  const work = async () => {
    for (const bug of queue) onEnd(await hunt(bug, budget));
  };
  await Promise.all(Array.from({ length: jobs }, work));
}
