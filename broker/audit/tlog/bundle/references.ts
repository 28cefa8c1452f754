/** Finds the attachments that precede an entry in a bundle: policy texts, evidence and cited entries. */

import { isCount } from '../hash.ts';

/** An entry as parsed by JSON.parse. The verifier makes no assumptions about its members' types. */
export type EntryJson = Readonly<Record<string, unknown>>;

export type AttachmentType = 'policy' | 'evidence' | 'cited';

/**
 * Recent attachments that an exporter does not repeat. Verifiers keep twice as many, as one entry's may evict each
 * other.
 */
export const RECENT: Readonly<Record<AttachmentType, number>> = { policy: 4, evidence: 256, cited: 256 };

export interface Reference {
  readonly type: AttachmentType;
  /** `sha256:HEX` for a policy, the hex SHA-256 for evidence, or the leaf index for a cited entry. */
  readonly name: string;
  readonly what: 'policy' | 'evidence' | 'approval' | 'software';
}

export function membersOf(value: unknown): EntryJson {
  return typeof value === 'object' && value !== null ? (value as EntryJson) : {};
}

const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

export function approvalOf({ inputs, detail }: EntryJson): EntryJson | undefined {
  const approval = membersOf(membersOf(inputs)['approval'] ?? membersOf(detail)['approval']);
  return typeof approval['id'] === 'string' ? approval : undefined;
}

export function referencesOf(entry: EntryJson): Reference[] {
  const references: Reference[] = [];
  const byDigest = (type: 'policy' | 'evidence', name: unknown): void => {
    if (typeof name === 'string' && name !== '') references.push({ type, name, what: type });
  };
  const byLeaf = (what: 'approval' | 'software', leaf: unknown): void => {
    if (isCount(leaf)) references.push({ type: 'cited', name: String(leaf), what });
  };
  byDigest('policy', entry['policy']);
  byLeaf('software', entry['generation']);
  if (entry['attested'] !== undefined) {
    const { evidence, onBehalfOf } = membersOf(entry['attested']);
    for (const piece of [...listOf(evidence), membersOf(onBehalfOf)['evidence']])
      byDigest('evidence', membersOf(piece)['digest']);
  }
  const approval = approvalOf(entry);
  if (approval !== undefined) {
    byDigest('policy', approval['policy']);
    byDigest('evidence', approval['manifest']);
    for (const leaf of [approval['opened'], ...listOf(approval['votes'])]) byLeaf('approval', leaf);
  }
  return references;
}

/** Inserts `name` into an LRU map, and evicts the oldest item if there are more than `limit`. */
export function remember<T>(recent: Map<string, T>, name: string, value: T, limit: number): void {
  recent.delete(name);
  recent.set(name, value);
  if (recent.size > limit) recent.delete(recent.keys().next().value!);
}
