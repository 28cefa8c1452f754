/** The seed of every randomised test. LASTMILE_TEST_SEED overrides it. */

const given = process.env['LASTMILE_TEST_SEED'] || '1';
if (!/^\d{1,9}$/.test(given))
  throw new Error(`LASTMILE_TEST_SEED must be a whole number of up to 9 digits, not \`${given}\``);
export const SEED = Number(given);

/** Returns a seeded replacement for `Math.random` (mulberry32). */
export function randomFrom(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let t = Math.imul(state ^ (state >>> 15), 1 | state);
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t;
    return ((t ^ (t >>> 14)) >>> 0) / 2 ** 32;
  };
}
