/** Keeps a problem apart from its remedy, because the problem may quote the database and cannot be split off again. */

export interface Trouble {
  readonly problem: string;
  /** Composed by a broker. Empty if an older member reported both as one text, which is then all in `problem`. */
  readonly remedy: string;
}

/** Returns the wording for `warnings` and for older members. */
export function troubleText({ problem, remedy }: Trouble): string {
  return remedy === '' ? problem : `${problem}; ${remedy}`;
}
