/** One key against a collector that reads a small ring, with overflows and restarts of the broker. */

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { MeteredObject, Tally } from '../../../hsm-adapters/supervisor/use-meter.ts';
import { KeyAccount } from './key-account.ts';

const RING = 6;
const steps = fc.array(
  fc.oneof(
    fc.nat(2 * RING),
    fc.constantFrom('collect', 'read'),
    fc.constantFrom('collect', 'read', 'ask', 'answer', 'restart', 'restart without maybeLost'),
  ),
  { maxLength: 60, size: 'max' },
);
type Step = (typeof steps extends fc.Arbitrary<infer T> ? T : never)[number];

class Deployment {
  found = 0;
  behind = 0;
  lost = 0;
  #tally = new Tally();
  #account = new KeyAccount(this.#tally);
  #now = 0;
  #heartbeat = 0;
  /** Uses that only the device has, and those that the collector has written since the broker's last reading. */
  #ring = 0;
  #lines = 0;
  #hasGap = false;

  /** A number makes that many calls through the broker. */
  play(...all: readonly Step[]): this {
    for (const step of all) {
      this.#now += 1;
      if (typeof step === 'number') {
        for (let i = 0; i < step; i++) this.play('ask', 'answer');
      } else this.#act(step);
    }
    return this;
  }

  /** The collector reads in time, so that no bypass is lost. */
  bypass(count: number): this {
    this.#lines += count;
    return this;
  }

  #act(step: Exclude<Step, number>): void {
    const object = new MeteredObject(this.#tally);
    if (step === 'ask') {
      object.asked(1, false);
      this.#ring += 1;
    }
    if (step === 'answer' && this.#tally.pending > 0) object.done(1);
    if (step === 'collect') this.#collect();
    if (step === 'read') this.#read();
    if (step.startsWith('restart')) this.#restart(step === 'restart');
  }

  #collect(): void {
    this.#hasGap ||= this.#ring > RING;
    this.lost += Math.max(0, this.#ring - RING);
    this.#lines += Math.min(this.#ring, RING);
    this.#ring = 0;
    this.#heartbeat = this.#now;
  }

  #read(): void {
    const tally = { ...this.#tally };
    const cut = { before: tally, after: tally, now: this.#now, delayMs: this.#now - this.#heartbeat };
    if (this.#hasGap) this.#account.forgiveMissing(cut);
    this.found += this.#account.compareToken(this.#lines, cut);
    this.behind += this.#account.behind;
    this.#lines = 0;
    this.#hasGap = false;
  }

  #restart(knowsGaps: boolean): void {
    const row = { ckaId: 'aa', ...this.#account.balance() };
    this.#tally = new Tally();
    this.#account = new KeyAccount(this.#tally);
    this.#account.restore(knowsGaps ? row : { ...row, maybeLost: undefined });
  }
}

const SETTLE = ['collect', 'read', 'collect', 'read', 'collect', 'read'] as const;
/** The key has one uncollected call at each reading. */
const BUSY = ['collect', 1, 'read'] as const;
const RUNS = { numRuns: 1000, seed: 1 };
const withoutDoubt = (all: readonly Step[]) =>
  all.filter((step) => step !== 'ask' && step !== 'restart without maybeLost');

it('takes no call of the broker for a bypass, and misses none, whatever overflows and restarts occur', async () => {
  await fc.assert(
    fc.property(steps, (all) => {
      expect(new Deployment().play(...all, ...SETTLE)).toMatchObject({ found: 0, behind: 0 });
    }),
    RUNS,
  );
});

it('finds later bypasses of a key that is never idle, except as many as it has uncollected calls', async () => {
  await fc.assert(
    fc.property(steps, (all) => {
      const deployment = new Deployment().play(...withoutDoubt(all), ...BUSY, ...BUSY, ...BUSY);
      expect(deployment.bypass(3).play(...BUSY).found).toBe(2);
      expect(deployment.play(...SETTLE).found).toBe(3);
    }),
    RUNS,
  );
});

it('hides no more bypasses during a restart than the gaps lost calls', async () => {
  await fc.assert(
    fc.property(steps, (all) => {
      const deployment = new Deployment().play(...withoutDoubt(all), 'collect', 'read', 'restart');
      const { found } = deployment.bypass(deployment.lost + 1).play(...SETTLE);
      expect(found).toBeGreaterThan(0);
    }),
    RUNS,
  );
});
