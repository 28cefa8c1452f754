/** Defines the audit log's options, limits and status. */

import type { CheckpointSigner } from './publish/signers.ts';
import type { TreeHead } from './tlog/checkpoint.ts';
import type { Clock } from './write/clock.ts';
import type { RefusalLimits } from './write/refusals.ts';
import type { Storage } from './write/storage.ts';

export type SignedTree = Pick<TreeHead, 'treeSize' | 'rootHash'>;

export interface AuditLogOptions {
  readonly storage: Storage;
  /** The first line of checkpoints and the name of the log key. Must not contain a space or a plus sign. */
  readonly origin: string;
  /** Path of the index database. With `:memory:`, the index is rebuilt at each start. */
  readonly indexPath: string;
  readonly signer?: CheckpointSigner | undefined;
  /** Keys that may have signed the stored checkpoint. Defaults to the signer's. An empty list rejects them all. */
  readonly verifierKeys?: readonly string[] | undefined;
  /** A previously signed tree, recorded outside the log. The log must be consistent with it. */
  readonly signedTree?: SignedTree | undefined;
  /** Number of entries that the previous broker process reported as durable. The log must have at least that many. */
  readonly handedOverSize?: number | undefined;
  /** Must save `rescued`, the entries that may exist only in memory, outside the log directory. */
  readonly onHalted?: ((failure: Error, rescued: Uint8Array) => Promise<void>) | undefined;
  /** The bytes saved by `onHalted`. The log must contain these entries or end at a point where they can be appended. */
  readonly rescued?: Uint8Array | undefined;
  /** Called when a checkpoint for this tree is durable. */
  readonly onSigned?: ((tree: SignedTree) => void) | undefined;
  readonly clock?: Clock | undefined;
  /** Reports a problem that operators should see but that does not stop the log. */
  readonly onWarning?: ((message: string, error: unknown) => void) | undefined;
  readonly limits?: Partial<AuditLimits> | undefined;
}

export interface AuditLimits extends RefusalLimits {
  readonly publishIntervalMs: number;
  /** Requests for a fresh checkpoint within this window share one signature. */
  readonly freshDelayMs: number;
  /** Pending appends are rejected after this long without progress on disk. */
  readonly writeTimeoutMs: number;
  readonly maxPendingBytes: number;
  /** Limit on durable, unpublished entries held in memory. Above it, new entries wait. */
  readonly maxUnpublishedBytes: number;
  readonly segmentBytes: number;
  /** Disk space for allowed operations. Below it, new kinds of denial fail unlogged with AUDIT_UNAVAILABLE. */
  readonly reservedBytes: number;
}

export const DEFAULT_LIMITS: AuditLimits = {
  windowMs: 60_000,
  kindsPerSubject: 64,
  maxSubjects: 100_000,
  quotaBytesPerHour: 1024 * 1024,
  publishIntervalMs: 1000,
  freshDelayMs: 50,
  writeTimeoutMs: 5000,
  maxPendingBytes: 64 * 1024 * 1024,
  maxUnpublishedBytes: 32 * 1024 * 1024,
  segmentBytes: 16 * 1024 * 1024,
  reservedBytes: 64 * 1024 * 1024,
};

export interface AuditStatus {
  readonly origin: string;
  /** Number of durable entries. */
  readonly size: number;
  /** Number of entries in published tiles. */
  readonly treeSize: number;
  readonly checkpointSize: number;
  readonly failure: string | undefined;
  readonly publishFailure: string | undefined;
  readonly hasSigner: boolean;
  readonly unpublishedBytes: number;
  readonly isSpaceLow: boolean;
  readonly refusalsCounted: number;
}
