/** Entries of the log as a replay reads them: which request each tells of, and what was recorded of it. */

import type { Circumstances, KeyUseQuestion } from '../decision.ts';
import type { IdentityFacts } from '../names/identity-facts.ts';
import { hostOfPeer } from '../names/peer-address.ts';
import { OPERATIONS, type Operation, TYPED_OPERATIONS } from '../operations.ts';
import { recordedAttested } from '../schema/identity-schema.ts';
import { decodeInputs } from './replay-inputs.ts';

/** The request that an entry tells of. */
export interface RecordedRequest {
  readonly leaf: number;
  /** RFC 3339, UTC, milliseconds. */
  readonly time: string;
  readonly question: KeyUseQuestion;
  /** Also where the question has no circumstances. Undefined: it is recorded in a form that this version cannot read. */
  readonly identity: Pick<IdentityFacts, 'attested' | 'isProven'> | undefined;
  /** What the policy in force said. */
  readonly effect: 'allow' | 'deny';
  /** People were asked: they had agreed where it was allowed, and had not where it was denied. */
  readonly isAsked: boolean;
  readonly rule: string;
  /** The token was not asked, so that limits and guards got back what they had given. */
  readonly isUnused: boolean;
  /** What conditions look at was not recorded, or is too large to be. */
  readonly isIncomplete: boolean;
  /** Refused by a limit on what leaves no entries: `verify` runs without the token, and only its refusals are recorded. */
  readonly isUncounted: boolean;
  /** The key does not exist: refused whatever a policy says. */
  readonly isKeyAbsent: boolean;
  /** The key's catalog entry lets it sign bare bytes, whatever rules of typed signing say. */
  readonly isRawKey: boolean;
}

type RecordedEntry =
  | { readonly kind: 'request'; readonly request: RecordedRequest }
  /** Refusals like an earlier one, counted instead of recorded one by one. */
  | { readonly kind: 'repeats'; readonly count: number; readonly first: number | undefined }
  /** A version of a key was made: whether its catalog entry lets it sign bare bytes. */
  | { readonly kind: 'key'; readonly key: string; readonly isRawKey: boolean }
  /** No decision of a policy on a key use. */
  | { readonly kind: 'other' };

const OTHER: RecordedEntry = { kind: 'other' };
/** Refusals that are the policy's; all others come before it or after it. */
const POLICY_REASONS: ReadonlySet<unknown> = new Set(['POLICY_DENIED', 'RATE_LIMITED', 'APPROVAL_REQUIRED']);
const TYPED: ReadonlySet<string> = new Set(TYPED_OPERATIONS);

/** Reads one entry of the log, parsed as JSON. Never throws: what is not understood is `other`. */
export function readRecordedEntry(entry: unknown): RecordedEntry {
  if (!isRecord(entry)) return OTHER;
  const { kind, decision, reason } = entry;
  if (kind === 'refusals') {
    const { count, first } = isRecord(entry.detail) ? entry.detail : {};
    if (!POLICY_REASONS.has(reason) || !isCount(count)) return OTHER;
    return { kind: 'repeats', count, first: isCount(first) ? first : undefined };
  }
  if (kind === 'method') return readSettings(entry);
  const operation = OPERATIONS.find((known) => known === entry.operation);
  const { leaf, time, subject, key = '', algorithm = '', rule = '' } = entry;
  // Of a request that was decided and counted before: another look at it is no other request.
  if (isCount(entry.repeats)) return OTHER;
  if (
    kind !== 'key-use' ||
    operation === undefined ||
    !isCount(leaf) ||
    typeof time !== 'string' ||
    typeof subject !== 'string' ||
    typeof key !== 'string' ||
    typeof algorithm !== 'string' ||
    typeof rule !== 'string' ||
    !(decision === 'allow' || (decision === 'deny' && POLICY_REASONS.has(reason)))
  ) {
    return OTHER;
  }
  const recorded = decodeInputs(entry.inputs);
  const rebuilt = recorded === undefined ? rebuild(entry, operation, time) : undefined;
  const seen = recorded?.isTruncated === false ? recorded.circumstances : rebuilt;
  const identity = identityIn(entry);
  const circumstances = seen && identity && { ...seen, ...identity };
  return {
    kind: 'request',
    request: {
      leaf,
      time,
      question: { spiffeId: subject, operation, key, algorithm, circumstances },
      identity,
      effect: decision,
      isAsked:
        decision === 'deny'
          ? reason === 'APPROVAL_REQUIRED'
          : isRecord(entry.inputs) && isRecord(entry.inputs.approval),
      rule,
      isUnused: decision === 'allow' && entry.performed === 'no',
      isIncomplete: circumstances === undefined,
      isUncounted: operation === 'verify' && reason === 'RATE_LIMITED',
      isKeyAbsent: isRecord(entry.inputs) && entry.inputs.absent === true,
      isRawKey: isRecord(entry.inputs) && entry.inputs.raw === true,
    },
  };
}

function identityIn({ attested, proof }: { readonly [name: string]: unknown }): RecordedRequest['identity'] {
  const proven = proof === true ? { isProven: true } : {};
  if (attested === undefined) return proven;
  const { data } = recordedAttested.safeParse(attested);
  return data && { ...proven, attested: data };
}

function readSettings({ key, detail }: { readonly [name: string]: unknown }): RecordedEntry {
  const settings = isRecord(detail) ? detail.settings : undefined;
  if (typeof key !== 'string' || !isRecord(settings) || typeof settings.rawSigning !== 'boolean')
    return OTHER;
  return { kind: 'key', key, isRawKey: settings.rawSigning };
}

/** Keys whose catalog entry lets them sign bare bytes, as far as the log has told. */
export class RawKeys {
  readonly #keys = new Set<string>();

  /** Every entry, in the order of the log. */
  learn(recorded: RecordedEntry): void {
    if (recorded.kind === 'request' && recorded.request.isRawKey)
      this.#keys.add(recorded.request.question.key);
    if (recorded.kind !== 'key') return;
    if (recorded.isRawKey) this.#keys.add(recorded.key);
    else this.#keys.delete(recorded.key);
  }

  has(key: string): boolean {
    return this.#keys.has(key);
  }
}

/** Entries from before inputs were recorded hold most of them in their other fields; refusals do not. */
function rebuild(
  entry: { readonly [name: string]: unknown },
  operation: Operation,
  time: string,
): Circumstances | undefined {
  const content = isRecord(entry.input) ? entry.input : entry.output;
  if (TYPED.has(operation) || !isRecord(content) || !isCount(content.bytes)) return undefined;
  const { kind, bytes } = content;
  return {
    now: Date.parse(time),
    clockDoubtMs: 0,
    bytes,
    content:
      kind === 'message' || kind === 'digest' || kind === 'ciphertext' || kind === 'plaintext'
        ? kind
        : 'none',
    version: 0,
    evidence: ['x509-svid'],
    peerAddress: typeof entry.peer === 'string' ? hostOfPeer(entry.peer) : '',
  };
}

function isRecord(value: unknown): value is { readonly [name: string]: unknown } {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
