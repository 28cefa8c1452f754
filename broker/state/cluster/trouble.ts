/** Keeps a problem apart from its remedy, because the problem may quote the database and cannot be split off again. */

export interface Trouble {
  readonly problem: string;
  /** Composed by a broker. */
  readonly remedy: string;
}

/** Returns both as one text. */
export function troubleText({ problem, remedy }: Trouble): string {
  return `${problem}; ${remedy}`;
}
