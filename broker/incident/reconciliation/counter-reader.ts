/** Reads a token's usage counters, and turns them into the calls that each key had since the previous reading. */

import type { CounterSource } from '../../../hsm-adapters/protocol/worker-frames.ts';
import type { TokenMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import type { KeyVersion, TokenObject } from '../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../keys/key-state.ts';
import { CounterBatches } from './counter-batches.ts';
import type { KeyAccount, TallySnapshots } from './key-account.ts';
import { resultWithin } from './waiting.ts';

const COUNTERS_MS = 5000;
/** After its hourly save, a NetHSM can report the counts of the save before from a cache, for up to ten seconds. */
export const STALE_COUNTER_MS = 11_000;

/** The public part of a `TokenAccount` that the reader uses. */
interface Token {
  readonly serial: string;
  readonly meter: TokenMeter;
  readonly since: string | undefined;
  account(ckaId: string): KeyAccount;
  noteGap(reason: string): void;
}

/** The account's keys and findings. */
interface Ledger {
  /** Keyed by CKA_ID. `listKeys` brings it up to date. */
  readonly versions: ReadonlyMap<string, KeyVersion>;
  listKeys(): void;
  compare(ckaId: string, counted: number, cut: TallySnapshots): void;
  countBroken(ckaId: string): void;
}

/** Runs `take` between two snapshots of these keys' tallies. */
type Cut = <T>(
  take: () => Promise<T>,
  ckaIds: readonly string[],
  needsPause: boolean,
) => Promise<{ readonly taken: T; readonly cutOf: (ckaId: string) => TallySnapshots }>;

export function counterName(source: CounterSource): string {
  return source === 'api' ? 'API' : `0x${source.toString(16)}`;
}

export class CounterReader {
  readonly #token: Token;
  readonly #ledger: Ledger;
  readonly #batches = new CounterBatches();
  /** The CKA_ID and id of each destroyed version that the token no longer has, whose counter is not asked for again. */
  readonly #gone = new Set<string>();
  /** When each API counter that may only be stale was first too low, by CKA_ID. */
  readonly #lowSince = new Map<string, number>();
  /** True once this reading has found lost counts. One power cut is one gap, however many keys it concerns. */
  #hasLostCounts = false;

  constructor(token: Token, ledger: Ledger) {
    this.#token = token;
    this.#ledger = ledger;
  }

  /** True if a reading after `STALE_COUNTER_MS` must decide whether counts were lost. */
  get hasLowCounter(): boolean {
    return this.#lowSince.size > 0;
  }

  /**
   * Reads versions in every state, because a PIN holder can use any key that is still on the token. Returns the problem
   * of keys without a counter, if any. @throws Error if the counters cannot be read
   */
  async read(source: CounterSource, isOnDemand: boolean, cut: Cut): Promise<string | undefined> {
    this.#ledger.listKeys();
    const wanted = [...this.#ledger.versions].filter(([ckaId, { id }]) => !this.#gone.has(`${ckaId} ${id}`));
    const all = wanted.map(([ckaId]) => ckaId);
    /** True for an object that the token does not have. */
    const uncounted = new Map<string, boolean>();
    this.#hasLostCounts = false;
    const wasLow = new Map(this.#lowSince);
    this.#lowSince.clear();
    const batches = this.#batches.plan(source, all, (ckaId) => this.#token.meter.of(ckaId), isOnDemand);
    for (const { ckaIds, needsPause } of batches) {
      const mayBeGone = ckaIds.filter((ckaId) => !this.#isExpected(ckaId));
      const take = () =>
        resultWithin(COUNTERS_MS, this.#token.meter.readCounters({ source, ckaIds, mayBeGone }));
      const { taken, cutOf } = await cut(take, ckaIds, needsPause);
      if (taken === undefined) throw new Error('no worker responds');
      if (taken.problem !== undefined) throw new Error(taken.problem);
      for (const ckaId of ckaIds) {
        const counter = taken.counters.get(ckaId);
        if (counter === undefined) uncounted.set(ckaId, taken.absent.has(ckaId));
        else if (source === 'api') this.#compareApiCounter(ckaId, counter, cutOf(ckaId), wasLow.get(ckaId));
        else this.#compareAttribute(ckaId, counter, cutOf(ckaId));
      }
    }
    return this.#endReading(uncounted, all.length);
  }

  #endReading(uncounted: ReadonlyMap<string, boolean>, asked: number): string | undefined {
    // A version may have been destroyed during the reading.
    this.#ledger.listKeys();
    const without = [...uncounted].flatMap(([ckaId, isAbsent]) => this.#noteUncounted(ckaId, isAbsent));
    if (without.length > 0 && uncounted.size === asked) throw new Error('no key has that counter');
    if (without.length === 0) return this.#lowProblem();
    return `cannot be detected for keys without a counter: ${without.length}, such as ${without[0]}`;
  }

  #lowProblem(): string | undefined {
    const [ckaId] = this.#lowSince.keys();
    if (ckaId === undefined) return undefined;
    return `the counter of ${this.#ledger.versions.get(ckaId)?.id} is too low, and the next reading decides whether it lost uses`;
  }

  /** Returns the version's id if it should have had a counter, and nothing if it is rightly absent. */
  #noteUncounted(ckaId: string, isAbsent: boolean): string[] {
    const version = this.#ledger.versions.get(ckaId);
    if (version === undefined) return [];
    const account = this.#token.account(ckaId);
    // A counter that appears later need not have counted from the key's creation.
    if (account.counter === undefined && !isAbsent) account.takeBaseline();
    if (!isAbsent || this.#isExpected(ckaId)) return [version.id];
    account.writeOff();
    if (version.state === 'destroyed') this.#gone.add(`${ckaId} ${version.id}`);
    return [];
  }

  /** True if the token must have the object. */
  #isExpected(ckaId: string): boolean {
    const version = this.#ledger.versions.get(ckaId);
    if (version === undefined || isDestroyedOrDestroying(version.state)) return false;
    return this.#objectOf(version) !== undefined;
  }

  /** No cause is known for a fall of a counter in a key's attribute. */
  #compareAttribute(ckaId: string, counter: number, cut: TallySnapshots): void {
    if (this.#hasFallen(ckaId, counter)) this.#ledger.countBroken(ckaId);
    this.#compareCounter(ckaId, counter, cut);
  }

  /**
   * A NetHSM loses uses in a power cut and during its hourly save, and never counts them later. They are written off, or
   * they would cover as many bypasses. But writing off a stale count would make a finding of its return.
   */
  #compareApiCounter(ckaId: string, counter: number, cut: TallySnapshots, lowSince = cut.now): void {
    const account = this.#token.account(ckaId);
    const hasFallen = this.#hasFallen(ckaId, counter);
    if (!hasFallen) this.#compareCounter(ckaId, counter, cut);
    if (!hasFallen && account.behind === 0) return;
    if (cut.now - lowSince < STALE_COUNTER_MS) {
      this.#lowSince.set(ckaId, lowSince);
      return;
    }
    if (hasFallen) this.#compareCounter(ckaId, counter, cut);
    account.writeOff();
    if (this.#hasLostCounts) return;
    this.#hasLostCounts = true;
    this.#token.noteGap(
      `the counter of ${this.#ledger.versions.get(ckaId)?.id} lost uses, as in a power cut, a restore or the hourly save`,
    );
  }

  #hasFallen(ckaId: string, counter: number): boolean {
    return counter < (this.#token.account(ckaId).counter ?? 0);
  }

  #compareCounter(ckaId: string, counter: number, cut: TallySnapshots): void {
    const account = this.#token.account(ckaId);
    const previous = account.counter ?? (this.#isCountedFromZero(ckaId) ? 0 : undefined);
    const counted = counter - (previous ?? counter);
    if (counted < 0 || previous === undefined) account.takeBaseline();
    account.counter = counter;
    this.#ledger.compare(ckaId, Math.max(0, counted), cut);
  }

  /** True for an object that the broker generated after counting began, so that its first reading hides no use. */
  #isCountedFromZero(ckaId: string): boolean {
    const version = this.#ledger.versions.get(ckaId);
    if (version === undefined || this.#token.since === undefined || version.createdAt < this.#token.since) {
      return false;
    }
    const object = this.#objectOf(version);
    if (object === undefined || object.isRestored === true) return false;
    return version.provenance === 'created' || version.provenance === 'replicated';
  }

  /** Undefined if the version was taken off this token. */
  #objectOf({ objects }: KeyVersion): TokenObject | undefined {
    return objects.find(({ tokenSerial }) => tokenSerial === this.#token.serial);
  }
}
