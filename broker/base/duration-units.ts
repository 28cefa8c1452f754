/** The milliseconds in each unit of a duration. Each parser decides which units and amounts it accepts. */

export const UNIT_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};
