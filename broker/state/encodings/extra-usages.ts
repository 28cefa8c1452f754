/**
 * Encodes a key version's `extraUsages` as a member of its `spec` JSON. Stored rows and journal records have this form.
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
