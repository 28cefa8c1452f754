/** What an entry refers to and a bundle carries in front of it: policy texts, evidence, and other entries. */

import { isCount } from '../hash.ts';

/** An entry as JSON.parse gives it: a verifier assumes nothing about the types of its members. */
export type EntryJson = Readonly<Record<string, unknown>>;

export type AttachmentType = 'policy' | 'evidence' | 'cited';

/**
 * An exporter does not repeat an attachment that is among the last so many of its type. A verifier remembers twice as many, because
 * the attachments of one entry may push each other out.
 */
export const RECENT: Readonly<Record<AttachmentType, number>> = { policy: 4, evidence: 256, cited: 256 };

export interface Reference {
  readonly type: AttachmentType;
  /** `sha256:HEX` of a policy, the SHA-256 in hex of evidence, the leaf index of a cited entry. */
  readonly name: string;
  readonly what: 'policy' | 'evidence' | 'approval' | 'software';
}

export function membersOf(value: unknown): EntryJson {
  return typeof value === 'object' && value !== null ? (value as EntryJson) : {};
}

const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

/** The record of the approval that the entry used; undefined when it used none. */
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
    for (const leaf of [approval['opened'], ...listOf(approval['votes'])]) byLeaf('approval', leaf);
  }
  return references;
}

/** Puts `name` last, and drops the first when there are more than `limit`. */
export function remember<T>(recent: Map<string, T>, name: string, value: T, limit: number): void {
  recent.delete(name);
  recent.set(name, value);
  if (recent.size > limit) recent.delete(recent.keys().next().value!);
}
