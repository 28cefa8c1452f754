/** Describes what an answer leaves out of the data that it could read. Data that it could not read is a gap instead. */

import { escapeHidden } from '../../../policy/names/display-text.ts';

export interface Omission {
  /** A plural noun phrase, such as `older entries`. */
  readonly what: string;
  /** Absent if it is not known. */
  readonly count?: number;
  /** How to get them, such as `--all lists them`. */
  readonly advice?: string;
  /** Set if `--limit` cut these from the list that the user asked for. It is not printed. */
  readonly isBeyondLimit?: true;
}

export function omissionLines(omissions: readonly Omission[]): string {
  return omissions.map((omission) => `not included: ${escapeHidden(describe(omission))}\n`).join('');
}

function describe({ what, count, advice }: Omission): string {
  const subject = count === undefined ? what : `${what} (${count})`;
  return advice === undefined ? subject : `${subject}; ${advice}`;
}
