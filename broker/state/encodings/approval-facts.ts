/**
 * Encodes an approval's opening `facts` as a member of its `quorum` JSON. Stored rows and journal records have this form.
 */

interface QuorumFields<Facts> {
  readonly quorum: string;
  readonly facts?: Facts | undefined;
}

/** Keeps the row's other fields. Returns an encoded row unchanged. */
export function encodeApproval({ facts, ...row }: QuorumFields<object>): { readonly quorum: string } {
  if (facts === undefined) return row;
  return { ...row, quorum: JSON.stringify({ ...JSON.parse(row.quorum), facts }) };
}

export function decodeQuorumColumn<Facts>(column: string): QuorumFields<Facts> {
  // Most approvals have no facts, and a list reads many rows.
  if (!column.includes('"facts"')) return { quorum: column };
  const { facts, ...quorum } = JSON.parse(column) as { readonly facts?: Facts };
  return { quorum: JSON.stringify(quorum), facts };
}
