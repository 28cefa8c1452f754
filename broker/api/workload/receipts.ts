/** Implements KeyUse.GetReceipt: a workload's own key use, and on request the approval that it cites. */

import { LRUCache } from 'lru-cache';
import { citedApproval } from '../../approvals/audit/used-approval.ts';
import { causeOfAuditError } from '../../audit/entry/audit-failure.ts';
import { AuditError, type EntryDraft } from '../../audit/entry/entry.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { leafHash } from '../../audit/tlog/hash.ts';
import { EVIDENCE_ENTRY, type EvidenceStore } from '../../audit/write/evidence-store.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import type { Handler } from '../wire/handler.ts';
import { methodCodec } from '../wire/messages.ts';
import type { KeyUse } from './key-use.ts';
import { hidesApproval } from './own-entries.ts';

export interface ReceiptSource {
  readonly origin: string;
  getReceipt(leafIndex: number): Promise<string | undefined>;
  getEntry(leafIndex: number): Promise<Uint8Array | undefined>;
  /** Returns a checksum list that was stored before the entry `before`. */
  getManifest?(digest: string, before: number): Promise<Uint8Array | undefined>;
}

export const RECEIPT_OPERATION = 'get-receipt';
/** Every file of a release asks for the same list. */
const CACHED_MANIFESTS = 8;

export function receiptSource(reader: LogReader, evidence: Pick<EvidenceStore, 'read'>): ReceiptSource {
  const manifests = new LRUCache<string, Uint8Array>({ max: CACHED_MANIFESTS });
  return {
    origin: reader.origin,
    getReceipt: (leafIndex) => reader.getReceipt(leafIndex),
    getEntry: (leafIndex) => reader.getEntry(leafIndex),
    async getManifest(digest, before) {
      const cached = manifests.get(digest);
      if (cached !== undefined) return cached;
      const [kept] = await reader.query({ ...EVIDENCE_ENTRY, credential: digest, before, limit: 1 });
      if (kept === undefined) return undefined;
      const manifest = await evidence.read(kept.entry);
      manifests.set(digest, manifest);
      return manifest;
    },
  };
}

export function receiptHandler(
  keyUse: Pick<KeyUse, 'callerValidator' | 'admission'>,
  source: ReceiptSource,
): Handler {
  const codec = methodCodec('KeyUse', 'GetReceipt');
  return async (caller, call, payload) => {
    const { callerValidator } = keyUse;
    const { leafIndex, origin, withApproval } = codec.decode(payload);
    await callerValidator.identify(caller, call, RECEIPT_OPERATION);
    if (origin !== '' && origin !== source.origin) {
      throw new Failure(
        'REQUEST_INVALID',
        `this broker's audit log is ${source.origin}: call the broker that wrote the entry`,
        { metadata: { log_origin: source.origin } },
      );
    }
    const entry = await source.getEntry(leafIndex);
    const use = entry && ownUse(entry, caller);
    // Another workload's entry must look like a missing one. A denial's entry is withheld because it reveals more
    // than the error did.
    if (entry === undefined || use === undefined || hidesApproval(use, keyUse.admission(caller))) {
      throw await callerValidator.refuse(caller, call, RECEIPT_OPERATION, denied());
    }
    const receipt = await signedReceipt(source, leafIndex);
    const approval = withApproval ? await approvalOf(source, use, leafIndex).catch(unreadable) : undefined;
    // The caller may have been frozen during the wait for a checkpoint.
    await callerValidator.identify(caller, call, RECEIPT_OPERATION);
    return codec.encode({ receipt, entry, leafHash: leafHash(entry), ...approval });
  };
}

/** Returns undefined unless the entry records a key use by this workload on behalf of its current subject. */
function ownUse(bytes: Uint8Array, { identity }: Caller): EntryDraft | undefined {
  const entry = JSON.parse(Buffer.from(bytes).toString('utf8')) as EntryDraft;
  if (entry.subject !== identity.spiffeId.id) return undefined;
  if (entry.attested?.onBehalfOf?.subject !== actsFor(identity)) return undefined;
  if (entry.kind !== 'key-use' || entry.decision !== 'allow' || entry.performed !== 'yes') return undefined;
  return entry;
}

async function signedReceipt(source: ReceiptSource, leafIndex: number): Promise<string> {
  const receipt = await source.getReceipt(leafIndex);
  if (receipt !== undefined) return receipt;
  throw new Failure(
    'TOKEN_UNREACHABLE',
    'the entry is in the audit log but is not signed yet: the token with the log key is unavailable',
  );
}

/** A cluster's member copies other members' entries before a use cites them, so the local log has them all. */
async function approvalOf(source: ReceiptSource, use: EntryDraft, leafIndex: number) {
  const cited = citedApproval(use);
  if (cited?.opened === undefined) return undefined;
  const withReceipt = async (leaf: number) => ({
    entry: required(await source.getEntry(leaf), `entry ${leaf}`),
    receipt: await signedReceipt(source, leaf),
  });
  const approvalRequest = await withReceipt(cited.opened);
  const votes = await Promise.all(cited.votes.map(withReceipt));
  if (cited.manifest === undefined) return { approvalRequest, votes };
  const manifest = required(await source.getManifest?.(cited.manifest, leafIndex), 'the checksum list');
  return { approvalRequest, votes, manifest };
}

/** Retention can have removed a cited entry or the list. */
function unreadable(cause: unknown): never {
  if (!(cause instanceof AuditError)) throw cause;
  throw new Failure(cause.reason, 'the approval cannot be read from the audit log: ask an auditor', {
    because: causeOfAuditError(cause),
    cause,
  });
}

function required(bytes: Uint8Array | undefined, name: string): Uint8Array {
  if (bytes !== undefined) return bytes;
  throw new Failure('CONFLICT', `the audit log no longer has ${name}, which the approval needs`, {
    because: 'entries-pruned',
  });
}
