/**
 * Encodes a key version's `extraUsages` as a member of its `spec` JSON. An older broker in the cluster stores that column
 * verbatim, so it refuses the key until it is upgraded and then accepts it. It would drop a new column for good.
 */

interface SpecFields {
  readonly spec: string;
  readonly extraUsages?: readonly string[];
}

/** Keeps the field `extraUsages`, which the journal shows too. Returns an encoded row unchanged. */
export function encodeExtraUsages<Row extends SpecFields>(row: Row): Row {
  const { spec, extraUsages } = row;
  if (extraUsages === undefined) return row;
  return { ...row, spec: JSON.stringify({ ...JSON.parse(spec), extraUsages }) };
}

export function decodeSpecColumn(column: string): SpecFields {
  // Few versions have any, and a reload reads every row.
  if (!column.includes('"extraUsages"')) return { spec: column };
  const { extraUsages, ...spec } = JSON.parse(column) as Required<Pick<SpecFields, 'extraUsages'>>;
  return { spec: JSON.stringify(spec), extraUsages };
}
