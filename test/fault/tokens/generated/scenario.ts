/** Draws tokens, keys, workloads, troubles and bypasses from a seed. Times are milliseconds since the load began. */

import { randomFrom } from '../../../fakes/runner/seed.ts';
import type { Crowding } from './crowded-scenario.ts';

export const LOAD_MS = 60_000;
export const LARGE_BYTES = 6000;

export type KeyKind = 'sign' | 'aes' | 'mac';
export type DeviceCall = 'sign' | 'encrypt' | 'decrypt' | 'random';

/** Each request's calls, with the checks. A MAC is a signature to the device. */
export const CALLS = {
  sign: ['sign'],
  encrypt: ['encrypt', 'decrypt'],
  'data-key': ['random', 'encrypt', 'decrypt'],
  decrypt: ['decrypt'],
  're-encrypt': ['decrypt', 'encrypt', 'decrypt'],
  mac: ['sign', 'sign'],
  'verify-mac': ['sign'],
} as const satisfies Record<string, readonly DeviceCall[]>;
export type Operation = keyof typeof CALLS;

export const OPERATIONS: Record<KeyKind, readonly Operation[]> = {
  sign: ['sign'],
  aes: ['encrypt', 'encrypt', 'data-key', 'decrypt', 're-encrypt'],
  mac: ['mac', 'verify-mac'],
};

export const DELAYS = ['slow', 'stalling', 'creeping', 'hanging', 'large-inputs-slow'] as const;
export const ERRORS = ['unreachable', 'flaky', 'refusing', 'lost-key'] as const;
/** `wrong-bit` spoils one result in `oneIn`. `damaged-key` is wrong in the same way each time, and in both directions. */
export const WRONG_ANSWERS = ['wrong-bit', 'damaged-key'] as const;
const KINDS = [
  ...DELAYS,
  'slow',
  'slow',
  'slow',
  'serial',
  ...ERRORS,
  ...WRONG_ANSWERS,
  'damaged-key',
] as const;

export interface Span {
  readonly from: number;
  readonly until: number;
}

export interface Token {
  readonly name: string;
  readonly sessions: number;
  readonly ms: number;
}

export interface Key {
  readonly name: string;
  readonly kind: KeyKind;
  readonly tokens: readonly string[];
}

export interface Workload extends Span {
  readonly name: string;
  readonly key: string;
  readonly operation: Operation;
  readonly bytes: number;
  /** Requests a second. */
  readonly rate: number;
  readonly deadlineMs: number;
}

export interface Trouble extends Span {
  readonly kind: (typeof KINDS)[number];
  readonly token: string;
  /** Undefined for every key, and for random bytes. */
  readonly key?: string | undefined;
  /** Undefined for every call. */
  readonly call?: DeviceCall | undefined;
  /** How long a delayed call takes. A creeping token reaches it at the end. */
  readonly ms: number;
  /** It hits one call in so many. */
  readonly oneIn: number;
  /** How many commands a `serial` device runs at a time. One by default. */
  readonly width?: number;
}

/** `around-the-broker` uses the device directly. `no-entry` goes through the worker, without an audit entry. */
export interface Bypass {
  readonly kind: 'around-the-broker' | 'no-entry';
  readonly token: string;
  readonly key: string;
  readonly at: number;
}

export interface Scenario {
  readonly seed: number;
  readonly tokens: readonly Token[];
  readonly keys: readonly Key[];
  readonly workloads: readonly Workload[];
  readonly troubles: readonly Trouble[];
  readonly bypasses: readonly Bypass[];
  /** Set if all tokens have the same troubles. */
  readonly crowding?: Crowding;
}

/** These bound the processor time of a seed. */
const MAX_RATE = 60;
const MAX_FLOOD_RATE = 300;

export class Dice {
  readonly next: () => number;

  constructor(seed: number) {
    this.next = randomFrom(seed);
  }

  of<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.next() * choices.length)]!;
  }

  between(least: number, most: number): number {
    return least + Math.floor(this.next() * (most - least + 1));
  }

  span(longestMs: number): Span {
    const from = this.between(3000, LOAD_MS - 20_000);
    return { from, until: Math.min(LOAD_MS, from + this.between(2000, longestMs)) };
  }
}

export function drawScenario(seed: number): Scenario {
  const dice = new Dice(seed);
  const ms = dice.of([10, 25, 50, 100, 100]);
  const names = ['a', 'b', 'c'].slice(0, dice.of([2, 2, 3]));
  const tokens = names.map((name) => ({
    name,
    sessions: dice.of([2, 2, 4, 4, 4, 8]),
    ms: ms * dice.of([1, 1, 1, 2]),
  }));
  const keys = (['sign', 'sign', 'aes', 'aes', 'mac'] as const).map((kind, index) => {
    const without = dice.next() < 0.1 ? dice.of(names) : undefined;
    return { name: `app/${kind}-${index}`, kind, tokens: names.filter((name) => name !== without) };
  });
  const workloads = drawWorkloads(dice, tokens, keys);
  const used = keys.filter(({ name }) => workloads.some(({ key }) => key === name));
  const troubles = Array.from({ length: dice.of([0, 1, 1, 1, 1, 2, 2, 2, 3, 4]) }, () =>
    drawTrouble(dice, used),
  );
  const bypasses = Array.from({ length: dice.between(0, 5) }, (): Bypass => {
    const key = dice.of(keys);
    const kind = dice.of(['around-the-broker', 'no-entry'] as const);
    return { kind, key: key.name, token: dice.of(key.tokens), at: dice.between(0, LOAD_MS) };
  });
  const scenario = { seed, tokens, keys, workloads, troubles, bypasses };
  return dice.next() < 0.2 ? tightened(dice, scenario) : scenario;
}

/** Chance alone seldom lets one workload need every token while the key of a rare one is in trouble. */
function tightened(dice: Dice, scenario: Scenario): Scenario {
  const main = scenario.workloads[0]!;
  const others = scenario.workloads.slice(1);
  const rare = scenario.keys.filter(
    ({ name }) => name !== main.key && others.some(({ key }) => key === name),
  );
  const rate = Math.floor((0.65 * callsPerSecond(scenario.tokens)) / CALLS[main.operation].length);
  if (rare.length === 0 || rate > 2 * MAX_RATE) return scenario;
  const key = dice.of(rare);
  const slow = { key: key.name, token: dice.of(key.tokens), ms: dice.of([1500, 3000, 6000]), oneIn: 1 };
  return {
    ...scenario,
    workloads: [{ ...main, rate }, ...others.map((other) => ({ ...other, rate: 0.3 }))],
    troubles: [{ kind: 'slow', ...slow, ...dice.span(60_000) }, ...scenario.troubles.slice(2)],
  };
}

function callsPerSecond(tokens: readonly Token[]): number {
  return tokens.reduce((sum, { sessions, ms }) => sum + (1000 * sessions) / ms, 0);
}

function drawWorkloads(dice: Dice, tokens: readonly Token[], keys: readonly Key[]): Workload[] {
  const draw = (name: string, share: number, maxRate: number): Workload => {
    const key = dice.of(keys);
    const operation = dice.of(OPERATIONS[key.kind]);
    const rate = Math.min(maxRate, (share * callsPerSecond(tokens)) / CALLS[operation].length);
    return {
      name,
      key: key.name,
      operation,
      bytes: operation !== 'data-key' && dice.next() < 0.2 ? LARGE_BYTES : 32,
      rate: Math.ceil(10 * rate) / 10,
      deadlineMs: dice.of([1000, 2000, 2000, 5000]),
      from: 0,
      until: LOAD_MS,
    };
  };
  const load = dice.of([0.1, 0.3, 0.6, 0.6]);
  const shares = [0.9, 0.05, 0.02, 0.02, 0.01].slice(0, dice.between(3, 5));
  const isEven = dice.next() < 0.5;
  const workloads = shares.map((skewed, index) => {
    const share = isEven ? 1 / shares.length : skewed;
    return draw(`steady-${index}`, load * share, MAX_RATE * share);
  });
  if (dice.next() < 0.3) {
    const deadlineMs = dice.of([5, 30, 100, 300]);
    workloads.push({ ...draw('impatient', dice.of([0.05, 0.3]), 30), ...dice.span(40_000), deadlineMs });
  }
  if (dice.next() < 0.2) workloads.push({ ...draw('flooding', 3, MAX_FLOOD_RATE), ...dice.span(10_000) });
  return workloads;
}

function drawTrouble(dice: Dice, keys: readonly Key[]): Trouble {
  const kind = dice.of(KINDS);
  const key = dice.of(keys);
  const needsKey = kind === 'lost-key' || kind === 'refusing';
  const isForToken = kind === 'serial' || kind === 'unreachable' || (!needsKey && dice.next() < 0.45);
  const isForKey = kind === 'lost-key' || kind === 'damaged-key' || key.kind !== 'aes';
  const oneIn = { stalling: [5, 20, 100], flaky: [3, 10], 'wrong-bit': [1, 1, 5, 50] }[kind as string];
  return {
    kind,
    token: dice.of(key.tokens),
    key: isForToken ? undefined : key.name,
    call: isForToken || isForKey ? undefined : dice.of([undefined, 'encrypt', 'decrypt'] as const),
    ms: dice.of([300, 600, 1500, 3000, 6000]),
    oneIn: dice.of(oneIn ?? [1]),
    ...dice.span(60_000),
  };
}
