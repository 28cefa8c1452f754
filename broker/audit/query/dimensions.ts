/** Defines the dimensions for filtering and grouping entries, and extracts their values from an entry. */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import { recordedEncryption } from '../../../policy/replay/replay-inputs.ts';
import { claimedFile } from '../../proto/file-claim.ts';
import type { EntryDraft } from '../entry/entry.ts';
import { BOUNDS, storedAttempts } from '../entry/entry-format.ts';

/** One piece of evidence in `attested`. A copy of a log is untrusted, so no field is assumed to exist. */
interface Evidence {
  readonly kind?: unknown;
  readonly issuer?: unknown;
  readonly sub?: unknown;
  readonly digest?: unknown;
  readonly issuedAt?: unknown;
  readonly claims?: Readonly<Record<string, unknown>>;
}

interface Source {
  /** Returns a value or a list of values. Only numbers and non-empty strings count as values. */
  readonly of: (entry: EntryDraft, evidence: readonly Evidence[] | undefined) => unknown;
  /** The length in bytes at which the log truncates the value. */
  readonly bound?: number;
}

const source = (of: Source['of'], bound?: number): Source => (bound === undefined ? { of } : { of, bound });

export type Field =
  | 'workload'
  | 'onBehalfOf'
  | 'key'
  | 'version'
  | 'kind'
  | 'operation'
  | 'algorithm'
  | 'decision'
  | 'performed'
  | 'reason'
  | 'rule'
  | 'policy'
  | 'token'
  | 'generation'
  | 'credential'
  | 'evidence'
  | 'issuer'
  | 'ca'
  | 'peer'
  | 'approver'
  | 'approval'
  | 'vote'
  | 'artifact'
  | 'contextTool'
  | 'contextArtefact'
  | 'contextReason'
  | 'contextTicket'
  | 'encryption'
  | 'credentialKey';

/** docs/reference/audit-formats.md describes each dimension. */
export const FIELDS: Readonly<Record<Field, Source>> = {
  workload: source((entry) => entry.subject, BOUNDS.subject),
  onBehalfOf: source((entry) => entry.attested?.onBehalfOf?.subject),
  key: source((entry) => entry.key, BOUNDS.key),
  // Re-encryption involves two versions: `version` encrypts and `inputs.pinned` decrypts. A denial has only the latter.
  version: source(({ version, inputs }) => (inputs?.['pinned'] ? [version, inputs['pinned']] : version)),
  kind: source((entry) => entry.kind),
  operation: source((entry) => entry.operation, BOUNDS.short),
  algorithm: source((entry) => entry.algorithm, BOUNDS.short),
  decision: source((entry) => entry.decision),
  performed: source((entry) => entry.performed),
  reason: source((entry) => entry.reason, BOUNDS.short),
  rule: source(rulesOf, BOUNDS.rule),
  policy: source((entry) => entry.policy, BOUNDS.policy),
  token: source(tokensOf, BOUNDS.short),
  generation: source((entry) => entry.generation),
  credential: source((entry) => entry.credential, BOUNDS.short),
  evidence: source((_entry, evidence) => evidence?.map(({ digest }) => digest)),
  issuer: source((_entry, evidence) => evidence?.map(({ issuer }) => issuer)),
  ca: source((entry) => entry.authorities),
  peer: source(({ peer }) => (typeof peer === 'string' ? hostOfPeer(peer) : undefined), BOUNDS.peer),
  // Only votes name an approver. A key use lists the leaf indexes of its votes, and queries follow them.
  approver: source(({ kind, detail }) => (kind === 'approval' ? detail?.['approver'] : undefined)),
  approval: source((entry) => approvalOf(entry)?.id ?? approvalOf(entry)),
  vote: source((entry) => approvalOf(entry)?.votes),
  artifact: source(artifactsOf),
  contextTool: source((entry) => entry.callerContext?.['tool']),
  contextArtefact: source((entry) => entry.callerContext?.['artefact']),
  contextReason: source((entry) => entry.callerContext?.['reason']),
  contextTicket: source((entry) => entry.callerContext?.['ticket']),
  // Callers choose the names, so the index stores one column for the whole context instead of one for each name.
  encryption: source(encryptionOf),
  credentialKey: source((entry) => entry.credentialKey, BOUNDS.short),
};

export function isContextDimension(name: string): boolean {
  return name.startsWith('context');
}

/** `input.sha256` and `output.sha256`, base64url. */
export type DigestDimension = 'input' | 'output';
/** `claim:ISSUER:NAME`: a recorded claim, or `sub`, in evidence of that issuer. */
type ClaimDimension = `claim:${string}`;
/** `day` is `2026-03-01` and `hour` is `2026-03-01T12`, in UTC. */
export type Dimension = Field | DigestDimension | ClaimDimension | `encryption:${string}` | 'day' | 'hour';

/** All dimensions except `claim:ISSUER:NAME` and `encryption:NAME`. */
export const DIMENSIONS: readonly string[] = [...Object.keys(FIELDS), 'input', 'output', 'day', 'hour'];

export function claimDimension(issuer: string, name: string): ClaimDimension {
  return `claim:${issuer}:${name}`;
}

export function isDimension(name: string): name is Dimension {
  return (
    DIMENSIONS.includes(name) ||
    /^claim:[^:]{1,255}:.{1,255}$/.test(name) ||
    encryptionNameOf(name) !== undefined
  );
}

/** Returns the NAME of `encryption:NAME`, or undefined for another dimension. */
export function encryptionNameOf(dimension: string): string | undefined {
  return /^encryption:(.{1,1024})$/s.exec(dimension)?.[1];
}

/** Splits a value of the `encryption` dimension. */
export function encryptionPairs(context: string): [name: string, value: string][] {
  return context === '' ? [] : Object.entries(JSON.parse(context));
}

/** Sorts the names, so that a draft and its logged entry have the same value. */
function encryptionOf({ inputs }: EntryDraft): string | undefined {
  const pairs = recordedEncryption(inputs);
  return pairs && JSON.stringify(pairs, Object.keys(pairs).sort());
}

/** Returns distinct values. Only votes have `approver`, because a use's approvers are in other entries. */
export function valuesOf(entry: EntryDraft, field: Field): string[] {
  const found = FIELDS[field].of(entry, evidenceOf(entry));
  if (Array.isArray(found)) return [...new Set(found.filter(isValue).map(String))];
  return isValue(found) ? [String(found)] : [];
}

export function isValue(value: unknown): value is string | number {
  return typeof value === 'number' || (typeof value === 'string' && value !== '');
}

/** Returns the workload's own evidence, the token of the subject that it acted for, and its certificate's origin. */
export function evidenceOf({ attested }: EntryDraft): readonly Evidence[] | undefined {
  if (!Array.isArray(attested?.evidence)) return undefined;
  const delegated = (attested.onBehalfOf as { readonly evidence?: Evidence } | undefined)?.evidence;
  const { origin } = attested as { readonly origin?: readonly Evidence[] };
  return [...attested.evidence, delegated].concat(origin).filter(Boolean);
}

/** A delegated use matches two rules: the actor's and the subject's. Either may be joined by further rules. */
function rulesOf({ rule, inputs }: EntryDraft): unknown {
  const rules = inputs?.['rules'] as { readonly actor?: unknown; readonly subject?: unknown } | undefined;
  const own = rules ? [rule, rules.actor, rules.subject] : rule;
  const joined = inputs?.['joined'];
  return Array.isArray(joined) ? [own, joined].flat() : own;
}

function tokensOf({ attempts, kind, subject, detail }: EntryDraft): unknown {
  // In entries for operator actions, `detail.token` is a token name, not a serial.
  if (!Array.isArray(attempts))
    return kind === 'key-proof' || (kind === 'token' && subject === 'lastmile')
      ? detail?.['token']
      : undefined;
  if (attempts.length === 1) return attempts[0]?.token;
  return storedAttempts(attempts).map((attempt) => attempt?.token);
}

/** A DSSE signature covers the envelope's encoding, so the payload digest and subjects come from `facts`. */
function artifactsOf({ inputs, operation, request }: EntryDraft): unknown {
  if (operation === 'sign') return claimedFile(request);
  const typed = inputs?.['typed'] as
    | { type?: unknown; facts?: { sha256?: unknown; subjects?: unknown } }
    | undefined;
  if (typed?.type !== 'dsse') return undefined;
  const subjects = Array.isArray(typed.facts?.subjects) ? typed.facts.subjects : [];
  return [typed.facts?.sha256, ...subjects.flatMap((subject) => Object.values(subject?.digest ?? {}))];
}

/** An entry about an approval holds its id here. An entry that used an approval holds an object. */
function approvalOf({ inputs, detail }: EntryDraft) {
  return (inputs?.['approval'] ?? detail?.['approval']) as { id?: unknown; votes?: unknown } | undefined;
}
