/** Writes and reads the audit entries for policy activations. */

import type { PolicySet } from '../../../policy/decision.ts';
import { peopleFirst } from '../../../policy/diff/logged-lines.ts';
import type { Clearance } from '../../approvals/governed-change.ts';
import { AnnouncedEdits, type EditNote, MAX_EDITS } from '../../audit/entry/announced-edits.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { Appended, AuditError, EntryDraft, EntryValue } from '../../audit/entry/entry.ts';
import { BOUNDS } from '../../audit/entry/entry-format.ts';
import { type Authorship, authorshipOf, EDIT_ENTRY, isAnnounced } from '../../audit/entry/policy-author.ts';
import { StateError } from '../../state/sqlite/database.ts';
import { acceptLogStep, RESTORE_OR_ACCEPT_LOG, StartRefusal } from '../../state/start-refusal.ts';
import type { Weakening } from '../../state/tables/activation-rows.ts';
import type { KnownPolicies, KnownPolicy } from '../../state/tables/policy-rows.ts';
import type { PolicyHistoryStore } from './history.ts';
import { type OverlapMark, overlapMarkIn } from './overlap-mark.ts';

export interface PolicyLog {
  append(draft: EntryDraft): Promise<Appended>;
  /** Set if the log cannot be written. */
  readonly failure: AuditError | undefined;
  readonly reader: ActivationReader;
}

export interface ActivationReader {
  /** Queries the index. */
  query(filter: {
    readonly kind: string;
    readonly operation: string;
    readonly decision: string;
    readonly from?: number;
    readonly limit: number;
  }): Promise<readonly LoggedActivation[]>;
  /** Reads every durable entry from `fromLeaf` onwards, without using the index. */
  read(
    fromLeaf: number,
    onGap?: () => void,
  ): AsyncIterable<LoggedActivation & { readonly entry: EntryDraft }>;
}

interface LoggedActivation {
  readonly leafIndex: number;
  readonly entry: {
    readonly time: string;
    readonly subject: string;
    readonly detail?: { readonly [name: string]: EntryValue | undefined } | undefined;
  };
}

interface PolicyActivation extends Authorship {
  /** True if the author is only a claim. */
  readonly isAnnounced: boolean;
  readonly policyHash: string;
  /** Hash of the replaced policy, or empty for the first activation. */
  readonly before: string;
  /** RFC 3339. */
  readonly at: string;
  readonly rules: number;
  readonly leafIndex: number;
  readonly differences: readonly string[];
  readonly omittedDifferences: number;
  /** True if the policy has `governance`, so that editing the file cannot replace it. */
  readonly isGoverned: boolean;
  /** In a cluster: `founded`, `narrower`, `at-once`, `staged` or `went-back`. */
  readonly way?: string;
  /** True if its text is still stored, so that it can be read and reactivated. */
  readonly isKept: boolean;
  readonly reason: string;
  readonly weakened: readonly string[];
  readonly isOverride: boolean;
}

export interface ActivationNote {
  /** The operator's SPIFFE ID, or empty for a file change. */
  readonly by: string;
  readonly why?: string | undefined;
  readonly weakening?: Weakening | undefined;
  readonly differences: readonly string[];
  /** The number of lines already omitted from `differences`. */
  readonly furtherDifferences?: number;
  readonly approval?: Clearance['approval'];
  readonly lastingOverlaps?: OverlapMark;
  /** In a cluster: the rollout `way`, the requesting `origin`, the reason (`why`) and the approval ID. */
  readonly cluster?: Readonly<Record<string, string>>;
}

export interface LoggedPolicy extends KnownPolicy {
  readonly lastingOverlaps?: OverlapMark;
}

const ACTIVATION = { kind: 'policy', operation: 'activate', decision: 'allow' } as const;
const MAX_DIFFERENCES = 100;
/** Size limit for the differences as JSON, and the space reserved for `furtherDifferences`. */
const MAX_DIFFERENCES_BYTES = 4096;
const FURTHER_BYTES = 64;

/** The entry must be durable before the policy takes effect. @throws Error if the essential fields do not fit */
export function activationEntry(
  activation: ActivationNote & {
    /** Hash of the replaced policy, or empty if there is none. */
    readonly before: string;
    readonly policy: PolicySet;
  },
  edited: EditNote = {},
): EntryDraft {
  const { before, policy, differences, furtherDifferences = 0, by, approval, cluster } = activation;
  const { lastingOverlaps, why, weakening } = activation;
  const detail = {
    before,
    after: policy.hash,
    rules: policy.ruleCount,
    ...edited,
    ...(by === '' ? {} : { by }),
    ...(why ? { why } : {}),
    ...weakening,
    ...(policy.governance === undefined ? {} : { governed: true }),
    ...(approval === undefined ? {} : { approval: approval.record }),
    ...(lastingOverlaps === undefined ? {} : { lastingOverlaps }),
    ...cluster,
  };
  // An oversized `detail` is dropped entirely, which would lose `governed`.
  const room = BOUNDS.detail - Buffer.byteLength(canonicalize(detail)) - FURTHER_BYTES;
  if (room < 0) throw new Error('the approval of this policy does not fit in the audit entry');
  const first = firstDifferences(differences, Math.min(room, MAX_DIFFERENCES_BYTES));
  const left = first.furtherDifferences + furtherDifferences;
  return {
    ...ACTIVATION,
    subject: 'lastmile',
    performed: 'yes',
    policy: policy.hash,
    detail: {
      ...detail,
      ...(differences.length + left === 0 ? {} : { differences: first.differences }),
      ...(left === 0 ? {} : { furtherDifferences: left }),
    },
  };
}

/** Newest first; `limit` is 1 to 1000. */
export async function listActivations(
  audit: PolicyLog,
  history: PolicyHistoryStore,
  limit: number,
): Promise<readonly PolicyActivation[]> {
  const [entries, hashes] = await Promise.all([audit.reader.query({ ...ACTIVATION, limit }), history.list()]);
  return entries.map(({ leafIndex, entry: { time, detail = {} } }) => ({
    policyHash: text(detail.after),
    before: text(detail.before),
    at: time,
    ...authorshipOf(detail),
    isAnnounced: isAnnounced(detail),
    rules: typeof detail.rules === 'number' ? detail.rules : 0,
    leafIndex,
    omittedDifferences: Number(detail.furtherDifferences ?? 0),
    differences: Array.isArray(detail.differences) ? peopleFirst(detail.differences.map(text)) : [],
    isGoverned: detail.governed === true,
    ...(typeof detail.way === 'string' ? { way: detail.way } : {}),
    isKept: hashes.has(text(detail.after)),
    reason: text(detail.why),
    weakened: Array.isArray(detail.weakened) ? detail.weakened.map(text) : [],
    isOverride: detail.override === true,
  }));
}

/** Reads the announcements that the last activation left open, and those after it. */
export async function readAnnouncedEdits(reader: ActivationReader): Promise<AnnouncedEdits> {
  const edits = new AnnouncedEdits();
  const [last] = await reader.query({ ...ACTIVATION, limit: 1 });
  if (last === undefined) return edits;
  const cited = last.entry.detail?.['openEdits'];
  const open = Array.isArray(cited) ? cited.map(Number) : [];
  const from = Math.min(last.leafIndex, ...open);
  const found = await reader.query({ ...EDIT_ENTRY, from, limit: 2 * MAX_EDITS });
  for (const { leafIndex: leaf, entry } of found.toReversed()) {
    if (leaf < last.leafIndex && !open.includes(leaf)) continue;
    const { before, after, withdrawn } = entry.detail ?? {};
    const hashes = { before: String(before), after: String(after) };
    edits.add({ ...hashes, by: entry.subject, withdrawn: withdrawn === true, leaf });
  }
  return edits;
}

/** Scans every entry, because the index is not trusted. */
export async function scanLastActivation(
  reader: Pick<ActivationReader, 'read'>,
): Promise<LoggedPolicy | undefined> {
  let last: LoggedPolicy | undefined;
  // Retention keeps every activation, so gaps in the archive do not matter.
  for await (const { entry } of reader.read(0, () => undefined)) {
    const { kind, operation, decision, detail = {} } = entry;
    if (kind === ACTIVATION.kind && operation === ACTIVATION.operation && decision === ACTIVATION.decision)
      last = policyFromDetail(detail);
  }
  return last;
}

/**
 * Scans the whole log if the index disagrees with the state or the state has no record. The index alone is never
 * trusted to show that a policy has no governance.
 * @throws StateError if the log and the state disagree; AuditError if the log has also failed
 */
export async function lastActivatedPolicy(
  audit: PolicyLog,
  known: KnownPolicies,
): Promise<LoggedPolicy | undefined> {
  const [newest] = await audit.reader.query({ ...ACTIVATION, limit: 1 });
  const indexed = newest && policyFromDetail(newest.entry.detail ?? {});
  const isAgreed = (logged: KnownPolicy | undefined): boolean =>
    describePolicyMismatch(logged, known) === undefined;
  const isRemembered = known.active !== undefined;
  if (isAgreed(indexed) && (isRemembered || indexed?.isGoverned === true)) return indexed;
  const logged = await scanLastActivation(audit.reader);
  const dispute = describePolicyMismatch(logged, known);
  if (dispute === undefined) return logged;
  throw (
    audit.failure ??
    new StartRefusal(dispute, [
      { page: RESTORE_OR_ACCEPT_LOG, note: 'restore the log or the state from a copy' },
      acceptLogStep("continue with the log's policy"),
    ])
  );
}

export function describePolicyMismatch(
  logged: KnownPolicy | undefined,
  { active, next }: KnownPolicies,
): string | undefined {
  // States from older versions do not record the policy.
  if (active === undefined && next === undefined) return undefined;
  if (isSame(logged, active) || (next !== undefined && isSame(logged, next))) return undefined;
  return `the log and the state disagree about the active policy: the log has ${describePolicy(logged)}, the state has ${describePolicy(active)}`;
}

function describePolicy(policy: KnownPolicy | undefined): string {
  if (policy === undefined) return 'none';
  return `${policy.hash} ${policy.isGoverned ? 'with' : 'without'} \`governance\``;
}

/** @throws StateError if the entry's detail was dropped, which must not be read as "no governance" */
function policyFromDetail(detail: { readonly [name: string]: EntryValue | undefined }): LoggedPolicy {
  if (detail['omittedBytes'] !== undefined || text(detail['after']) === '')
    throw new StateError(
      'the entry of the latest activation does not name the activated policy: restore the log from a copy',
    );
  return {
    hash: text(detail['after']),
    isGoverned: detail['governed'] === true,
    lastingOverlaps: overlapMarkIn(detail),
  };
}

function isSame(a: KnownPolicy | undefined, b: KnownPolicy | undefined): boolean {
  return a?.hash === b?.hash && a?.isGoverned === b?.isGoverned;
}

/**
 * Returns the last activated policy's text if it has governance, which overrides the policy file.
 * @throws StateError if the text is no longer stored, since falling back to the file would bypass governance
 */
export async function governedPolicy(
  last: KnownPolicy | undefined,
  history: PolicyHistoryStore,
): Promise<Uint8Array | undefined> {
  if (last?.isGoverned !== true) return undefined;
  const bytes = await history.read(last.hash);
  if (bytes !== undefined) return bytes;
  throw new StateError(
    `the active policy, ${last.hash}, has \`governance\` and is no longer among the stored policies: restore the policies directory from a copy`,
  );
}

/** Returns the leading lines that fit in an audit entry, and the number omitted. */
export function firstDifferences(
  lines: readonly string[],
  maxBytes: number = MAX_DIFFERENCES_BYTES,
): { readonly differences: readonly string[]; readonly furtherDifferences: number } {
  const first: string[] = [];
  let bytes = 0;
  for (const line of lines) {
    bytes += Buffer.byteLength(JSON.stringify(line)) + 1;
    if (first.length >= MAX_DIFFERENCES || bytes > maxBytes) break;
    first.push(line);
  }
  return { differences: first, furtherDifferences: lines.length - first.length };
}

function text(value: EntryValue | undefined): string {
  return typeof value === 'string' ? value : '';
}
