/** Draws a scenario in which all tokens slow down at once, or run few calls at a time, or both. */

import {
  CALLS,
  Dice,
  type Key,
  LOAD_MS,
  OPERATIONS,
  type Scenario,
  type Span,
  type Trouble,
  type Workload,
} from './scenario.ts';

/** The sizes of the trouble, from which the judge works out the capacity that remains. */
export interface Crowding extends Span {
  /** The calls that each device runs at a time. */
  readonly width: number;
  readonly callMs: number;
  /** The key whose calls take longer, if there is one. */
  readonly costly: { readonly key: string; readonly callMs: number } | undefined;
}

/** Bounds the processor time of a seed. */
const MAX_RATE = 120;
const USUAL_MS = 10;

export function drawCrowdedScenario(seed: number): Scenario {
  const dice = new Dice(seed);
  const names = ['a', 'b', 'c'].slice(0, dice.of([1, 2, 2, 2, 3]));
  const sessions = dice.of([2, 4, 8, 8, 8, 16]);
  const tokens = names.map((name) => ({ name, sessions, ms: USUAL_MS }));
  const keys = (['sign', 'sign', 'sign', 'aes', 'mac'] as const).map((kind, index) => ({
    name: `app/${kind}-${index}`,
    kind,
    tokens: names,
  }));
  const longestMs = dice.of([50, 100, 200, 400, 400, 600, 850, 1000]);
  const hasCostlyKey = dice.next() < 0.35;
  const crowding: Crowding = {
    from: dice.between(2000, 6000),
    until: LOAD_MS,
    width: Math.min(sessions, dice.of([1, 1, 1, 2, 3, 4, sessions])),
    callMs: hasCostlyKey ? Math.max(USUAL_MS, Math.round(longestMs / dice.of([4, 20, 85]))) : longestMs,
    costly: hasCostlyKey ? { key: keys[0]!.name, callMs: longestMs } : undefined,
  };
  const troubles = names.flatMap((token) => troublesOf(token, crowding));
  const deadlineMs = Math.max(5 * longestMs, dice.of([0, 1000, 2000, 5000]));
  const workloads = drawWorkloads(dice, keys, crowding, deadlineMs);
  return { seed, tokens, keys, workloads, troubles, bypasses: [], crowding };
}

function troublesOf(token: string, { from, until, width, callMs, costly }: Crowding): Trouble[] {
  const always = { token, from, until, oneIn: 1 };
  return [
    { ...always, kind: 'serial', ms: 0, width },
    { ...always, kind: 'slow', ms: callMs },
    ...(costly === undefined
      ? []
      : [{ ...always, kind: 'slow', key: costly.key, ms: costly.callMs } as const]),
  ];
}

/** Returns the device time that one of the workload's requests needs during the trouble. */
export function workMs({ key, operation }: Pick<Workload, 'key' | 'operation'>, crowding: Crowding): number {
  const { callMs, costly } = crowding;
  return CALLS[operation].length * (key === costly?.key ? costly.callMs : callMs);
}

/** The first workload is busy, and the last one quiet. Each one's need is drawn as a multiple of its fair share. */
function drawWorkloads(dice: Dice, keys: readonly Key[], crowding: Crowding, deadlineMs: number): Workload[] {
  const between = Array.from({ length: dice.between(0, 2) }, () => dice.of([0.1, 0.45, 1, 4]));
  const needs = [dice.of([1, 2, 4, 8]), ...between, dice.of([0.1, 0.3, 0.45])];
  const shareMs = (1000 * crowding.width * keys[0]!.tokens.length) / needs.length;
  return needs.map((need, index) => {
    const key = index === 0 && crowding.costly ? keys[0]! : dice.of(keys.slice(1));
    // A request must have the time to wait for another, and then to make its own calls.
    const operations = OPERATIONS[key.kind].filter(
      (operation) => 2.5 * workMs({ key: key.name, operation }, crowding) <= deadlineMs,
    );
    const request = { key: key.name, operation: dice.of(operations) };
    const rate = Math.min(MAX_RATE, (need * shareMs) / workMs(request, crowding));
    return { name: `w${index}`, ...request, bytes: 32, rate, deadlineMs, from: 0, until: LOAD_MS };
  });
}
