/** Words the date of a token's PIN, in the same way for every command and report. */

export interface DatedPin {
  readonly pinState: string;
  readonly pinSince: string;
  readonly pinBasis: string;
}

const BASES: Readonly<Record<string, string>> = {
  'first-use': 'its first known use',
  changed: 'when a broker changed it',
  declared: 'declared by an operator',
};

const VERDICTS: Readonly<Record<string, string>> = {
  old: ', which is longer than `pin_max_age`',
  future: ', which is in the future',
};

/** Returns an empty string if the PIN has no date. The text does not change from day to day, so a baseline can keep it. */
export function pinDateText({ pinState, pinSince, pinBasis }: DatedPin): string {
  if (!pinSince) return '';
  const basis = BASES[pinBasis] ?? pinBasis;
  return `no recorded change since ${pinSince.slice(0, 10)} (${basis})${VERDICTS[pinState] ?? ''}`;
}
