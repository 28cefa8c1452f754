/** When which policy came into force, as the log tells it. */

import type { PolicySet } from '../../../policy/decision.ts';
import type { ApprovalUse } from '../../approvals/request/petition.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { Appended, AuditError, EntryDraft, EntryValue } from '../../audit/entry/entry.ts';
import { BOUNDS } from '../../audit/entry/entry-format.ts';
import { lastmile } from '../../common/command-hint.ts';
import { StateError } from '../../state/sqlite/database.ts';
import type { KnownPolicies, KnownPolicy } from '../../state/tables/policy-rows.ts';
import type { PolicyHistoryStore } from './history.ts';

/** What the holder needs of the log. */
export interface PolicyLog {
  append(draft: EntryDraft): Promise<Appended>;
  /** Undefined while entries can be written; otherwise why not. */
  readonly failure: AuditError | undefined;
  readonly reader: ActivationReader;
}

export interface ActivationReader {
  /** Goes by the index. */
  query(filter: {
    readonly kind: string;
    readonly operation: string;
    readonly decision: string;
    readonly limit: number;
  }): Promise<readonly LoggedActivation[]>;
  /** Every durable entry from this one on, without the index. */
  read(
    fromLeaf: number,
    onGap?: () => void,
  ): AsyncIterable<LoggedActivation & { readonly entry: EntryDraft }>;
}

interface LoggedActivation {
  readonly leafIndex: number;
  readonly entry: {
    readonly time: string;
    readonly detail?: { readonly [name: string]: EntryValue | undefined } | undefined;
  };
}

/** One time that a policy came into force, as the log tells it. */
export interface PolicyActivation {
  readonly policyHash: string;
  /** Of the policy that it replaced; empty for the first. */
  readonly before: string;
  /** RFC 3339. */
  readonly at: string;
  /** SPIFFE ID of who activated it by its hash; empty: the file was changed. */
  readonly by: string;
  readonly rules: number;
  readonly leafIndex: number;
  readonly differences: readonly string[];
  /** It has `governance`: from then on a changed file alone changed nothing. */
  readonly isGoverned: boolean;
  /** In a cluster: `founded`, `narrower`, `at-once`, `staged` or `went-back`. */
  readonly way?: string;
  /** It can be read and activated again. */
  readonly isKept: boolean;
}

/** What the entry of an activation says beside the two policies. */
export interface ActivationNote {
  /** SPIFFE ID; empty: the file was changed. */
  readonly by: string;
  readonly differences: readonly string[];
  /** How many were left out of them already. */
  readonly furtherDifferences?: number;
  readonly approval?: Pick<ApprovalUse, 'record'> | undefined;
  /** In a cluster: in which `way` it came, at which `origin` it was asked for, `why`, and under which approval. */
  readonly cluster?: Readonly<Record<string, string>>;
}

const ACTIVATION = { kind: 'policy', operation: 'activate', decision: 'allow' } as const;
const MAX_DIFFERENCES = 100;
/** As JSON, and what a mark of further ones may take beside it. */
const MAX_DIFFERENCES_BYTES = 4096;
const FURTHER_BYTES = 64;

/**
 * The entry that tells of one. It is durable before the policy is in force.
 *
 * @throws Error when it has no room for what has to be read from it again
 */
export function activationEntry(
  activation: ActivationNote & {
    /** Hash of the policy that is replaced; empty: none. */
    readonly before: string;
    readonly policy: PolicySet;
  },
): EntryDraft {
  const { before, policy, differences, furtherDifferences = 0, by, approval, cluster } = activation;
  const detail = {
    before,
    after: policy.hash,
    rules: policy.ruleCount,
    ...(by === '' ? {} : { by }),
    ...(policy.governance === undefined ? {} : { governed: true }),
    ...(approval === undefined ? {} : { approval: approval.record }),
    ...cluster,
  };
  // An entry drops a `detail` beyond its bound as a whole, `governed` with it.
  const room = BOUNDS.detail - Buffer.byteLength(canonicalize(detail)) - FURTHER_BYTES;
  if (room < 0) throw new Error('the entry has no room for the approval of this policy');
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
export async function activationsIn(
  audit: PolicyLog,
  history: PolicyHistoryStore,
  limit: number,
): Promise<readonly PolicyActivation[]> {
  const [entries, hashes] = await Promise.all([audit.reader.query({ ...ACTIVATION, limit }), history.list()]);
  return entries.map(({ leafIndex, entry: { time, detail = {} } }) => ({
    policyHash: text(detail.after),
    before: text(detail.before),
    at: time,
    by: text(detail.by),
    rules: typeof detail.rules === 'number' ? detail.rules : 0,
    leafIndex,
    differences: Array.isArray(detail.differences) ? detail.differences.map(text) : [],
    isGoverned: detail.governed === true,
    ...(typeof detail.way === 'string' ? { way: detail.way } : {}),
    isKept: hashes.has(text(detail.after)),
  }));
}

/** Of the newest activation, read from every entry: the index is a file that grants nothing. Undefined: there is none. */
export async function lastInLog(reader: Pick<ActivationReader, 'read'>): Promise<KnownPolicy | undefined> {
  let last: KnownPolicy | undefined;
  // Retention keeps every activation, so what the archive lacks does not matter.
  for await (const { entry } of reader.read(0, () => undefined)) {
    const { kind, operation, decision, detail = {} } = entry;
    if (kind === ACTIVATION.kind && operation === ACTIVATION.operation && decision === ACTIVATION.decision)
      last = knownIn(detail);
  }
  return last;
}

/**
 * What was activated last, where the log and the state agree on it. Undefined: nothing was, ever.
 *
 * Where nothing is remembered yet, or the index disagrees with what is, the whole log is read: "no governance" is an
 * answer that the index alone cannot give.
 *
 * @throws StateError when log and state disagree; AuditError when the log cannot be gone by anyway
 */
export async function policyInForce(
  audit: PolicyLog,
  known: KnownPolicies,
): Promise<KnownPolicy | undefined> {
  const [newest] = await audit.reader.query({ ...ACTIVATION, limit: 1 });
  const indexed = newest && knownIn(newest.entry.detail ?? {});
  const isAgreed = (logged: KnownPolicy | undefined): boolean => policyDispute(logged, known) === undefined;
  const isRemembered = known.inForce !== undefined;
  if (isAgreed(indexed) && (isRemembered || indexed?.isGoverned === true)) return indexed;
  const logged = await lastInLog(audit.reader);
  const dispute = policyDispute(logged, known);
  if (dispute === undefined) return logged;
  throw (
    audit.failure ??
    new StateError(
      `${dispute}. Bring the log or the state back from a copy, or decide: ${lastmile`audit accept --reason '…'`} goes on with what the log says, on record`,
    )
  );
}

/** How log and state disagree about the policy in force, in words; undefined: they do not. */
export function policyDispute(
  logged: KnownPolicy | undefined,
  { inForce, next }: KnownPolicies,
): string | undefined {
  // A state from before it remembered policies.
  if (inForce === undefined && next === undefined) return undefined;
  if (isSame(logged, inForce) || (next !== undefined && isSame(logged, next))) return undefined;
  return `the log and the state disagree about the policy in force: by the log it is ${policyInWords(logged)}, by the state ${policyInWords(inForce)}`;
}

function policyInWords(policy: KnownPolicy | undefined): string {
  if (policy === undefined) return 'none';
  return `${policy.hash} ${policy.isGoverned ? 'with' : 'without'} \`governance\``;
}

/** @throws StateError when the entry had no room for it: what it left out is not "no governance" */
function knownIn(detail: { readonly [name: string]: EntryValue | undefined }): KnownPolicy {
  if (detail['omittedBytes'] !== undefined || text(detail['after']) === '')
    throw new StateError(
      'the entry of the newest activation does not say which policy came into force: bring the log back from a copy',
    );
  return { hash: text(detail['after']), isGoverned: detail['governed'] === true };
}

function isSame(a: KnownPolicy | undefined, b: KnownPolicy | undefined): boolean {
  return a?.hash === b?.hash && a?.isGoverned === b?.isGoverned;
}

/**
 * What was activated last, where that has governance: log and state say so, and no file that somebody else writes.
 * Undefined: the file decides.
 *
 * @throws StateError when it is not kept any more: to go by the file would be a way around governance
 */
export async function governedPolicy(
  last: KnownPolicy | undefined,
  history: PolicyHistoryStore,
): Promise<Uint8Array | undefined> {
  if (last?.isGoverned !== true) return undefined;
  const bytes = await history.read(last.hash);
  if (bytes !== undefined) return bytes;
  throw new StateError(
    `the policy in force, ${last.hash}, has \`governance\` and is no longer among the kept policies: bring the directory of policies back from a copy`,
  );
}

/** As much of them as has room in an entry. */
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
