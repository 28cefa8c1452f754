/**
 * Encodes a rotation's `confirmedVersion` as text in its `token`, which only the log key's rotation needs. Stored
 * rows and journal records have this form.
 */

interface TokenFields {
  readonly token?: string;
  readonly confirmedVersion?: number;
}

const CONFIRMED = /^confirmed (0|[1-9]\d*)$/;

/** Keeps the row's other fields and their order, which the journal shows. Returns an encoded row unchanged. */
export function encodeRotation(row: TokenFields): Pick<TokenFields, 'token'> {
  const { confirmedVersion } = row;
  if (confirmedVersion === undefined) return row;
  const fields = Object.entries(row).map(([name, value]) => [
    name === 'confirmedVersion' ? 'token' : name,
    value,
  ]);
  return { ...Object.fromEntries(fields), token: `confirmed ${confirmedVersion}` };
}

export function decodeTokenColumn(column: string | null): TokenFields {
  if (column === null) return {};
  const version = CONFIRMED.exec(column)?.[1];
  return version === undefined ? { token: column } : { confirmedVersion: Number(version) };
}
