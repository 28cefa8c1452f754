/** Reads the attachments of exported entries. */

import { AuditError } from '../entry/entry.ts';
import type { Entry } from '../entry/entry-format.ts';
import type { LogReader } from '../reader/log-reader.ts';
import { PrunedError } from '../tlog/published.ts';
import { EVIDENCE_ENTRY, type EvidenceStore } from '../write/evidence-store.ts';

export interface AttachmentSources {
  readonly reader: Pick<LogReader, 'query' | 'getEntry'>;
  readonly evidence: Pick<EvidenceStore, 'read'>;
}

/** Returns undefined unless a visible `evidence` entry has this digest. @throws AuditError */
export async function readEvidence(
  { reader, evidence }: AttachmentSources,
  digest: string,
  isVisible: (entry: Entry) => boolean,
  signal: AbortSignal | undefined,
): Promise<Uint8Array | undefined> {
  const [kept] = await reader.query({ ...EVIDENCE_ENTRY, credential: digest, limit: 1, isVisible }, signal);
  return kept && (await evidence.read(kept.entry));
}

/** An erased or pruned attachment must not block the export. The verifier reports it as missing. */
export async function unlessGone(read: Promise<Uint8Array | undefined>): Promise<Uint8Array | undefined> {
  try {
    return await read;
  } catch (error) {
    if (error instanceof AuditError || error instanceof PrunedError) return undefined;
    throw error;
  }
}
