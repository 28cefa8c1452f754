/**
 * Encodes what a rotation changes as text in the `algorithm` of its row or plan. Stored rows and journal records have
 * this form. A broker that reads only a JOSE name there finds an unknown algorithm, and so creates no version.
 */

/** The settings that a key's next version has differently. An absent one stays as it is. */
export interface KeyChanges {
  /** Switches to this algorithm unless the key has it already, even among others. */
  readonly algorithm?: string;
  /** Exactly these, by their canonical names. */
  readonly algorithms?: readonly string[];
  /** Token names. */
  readonly tokens?: readonly string[];
  readonly modulusBits?: number;
  readonly verify?: string;
  readonly rawSigning?: boolean;
}

export function encodeKeyChanges(changes: KeyChanges): string {
  const { algorithm = '', ...others } = changes;
  return Object.keys(others).length === 0 ? algorithm : JSON.stringify(changes);
}

export function decodeKeyChanges(column: string): KeyChanges {
  if (isBeyondAlgorithm(column)) return JSON.parse(column) as KeyChanges;
  return column === '' ? {} : { algorithm: column };
}

/** True if the column holds more than a JOSE name. */
export function isBeyondAlgorithm(column: string): boolean {
  return column.startsWith('{');
}
