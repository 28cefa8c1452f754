/** Reconstructs requests and their decisions from audit entries, for replay. */

import { isRecord } from '../../broker/base/unknown.ts';
import { type DecisionInputs, type KeyUseQuery, RAW_SIGNING_ENDED } from '../decision.ts';
import type { IdentityFacts } from '../names/identity-facts.ts';
import { hostOfPeer } from '../names/peer-address.ts';
import { contextOf } from '../names/request-context.ts';
import { OPERATIONS, type Operation, TYPED_OPERATIONS } from '../operations.ts';
import { recordedAttested } from '../schema/identity-schema.ts';
import { WITHHELD } from './fact-encoding.ts';
import { decodeInputs, type RecordedDecisionInputs } from './replay-inputs.ts';

export interface RecordedRequest {
  readonly leaf: number;
  /** RFC 3339 in UTC, with milliseconds. */
  readonly time: string;
  /** If `marked` is set, ask `unjudgedRules` before you trust a decision on it. */
  readonly query: KeyUseQuery;
  /** Set if the entry lacks some or all of the typed content: the encoded facts, whose marks show what is missing. */
  readonly marked: unknown;
  /** Set even if `query` has no `decisionInputs`. Undefined if this version cannot read the recorded form. */
  readonly identity: Pick<IdentityFacts, 'attested' | 'isProven'> | undefined;
  /** The decision of the policy that was active at the time. */
  readonly effect: 'allow' | 'deny';
  /** True if the request needed approval. It was approved if `effect` is `allow`. */
  readonly isAsked: boolean;
  readonly rule: string;
  /** True if the operation never reached the token, so its limit and guard reservations were released. */
  readonly isUnused: boolean;
  /** True if the inputs to conditions were not recorded. */
  readonly isIncomplete: boolean;
  /** True if replay lacks the counter that refused it: `maxDecryptions`, or a limit on `verify`, which is not audited. */
  readonly isUncounted: boolean;
  /** True if the key did not exist, so the request fails under any policy. */
  readonly isKeyAbsent: boolean;
  /** True if the key was created with `--raw-signing`. */
  readonly isRawKey: boolean;
  /** True if the entry shows that the key has made a typed signature. */
  readonly isTypedKey: boolean;
}

type RecordedEntry =
  | { readonly kind: 'request'; readonly request: RecordedRequest }
  /** A count of denials that repeat an earlier one and were not audited individually. */
  | { readonly kind: 'repeats'; readonly count: number; readonly first: number | undefined }
  /** The creation of a key version, with its raw signing setting. */
  | { readonly kind: 'key'; readonly key: string; readonly isRawKey: boolean }
  /** A CRL, which ends its key's raw signing like a typed signature. */
  | { readonly kind: 'crl'; readonly key: string }
  /** An entry that is not a policy decision about key use. */
  | { readonly kind: 'other' };

const OTHER: RecordedEntry = { kind: 'other' };
/** The denial reasons that come from the policy. Other denials occur before or after policy evaluation. */
const POLICY_REASONS: ReadonlySet<unknown> = new Set(['POLICY_DENIED', 'RATE_LIMITED', 'APPROVAL_REQUIRED']);
const TYPED: ReadonlySet<string> = new Set(TYPED_OPERATIONS);

/** Classifies a parsed audit entry. Never throws: an unrecognized entry is `other`. */
export function readRecordedEntry(entry: unknown): RecordedEntry {
  if (!isRecord(entry)) return OTHER;
  const { kind, reason } = entry;
  if (kind === 'refusals') {
    const { count, first } = isRecord(entry.detail) ? entry.detail : {};
    if (!POLICY_REASONS.has(reason) || !isCount(count)) return OTHER;
    return { kind: 'repeats', count, first: isCount(first) ? first : undefined };
  }
  if (kind === 'method') return readSettings(entry);
  return entry.operation === 'sign-crl' ? readCrl(entry) : readRequest(entry);
}

function readCrl({ key, performed }: { readonly [name: string]: unknown }): RecordedEntry {
  return typeof key === 'string' && performed === 'yes' ? { kind: 'crl', key } : OTHER;
}

function readRequest(entry: { readonly [name: string]: unknown }): RecordedEntry {
  const { kind, decision, reason } = entry;
  const operation = OPERATIONS.find((known) => known === entry.operation);
  const { leaf, time, subject, key = '', algorithm = '', rule = '' } = entry;
  // An idempotent retry of a request that was already decided and counted.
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
    !isPolicyDecision(decision, reason)
  ) {
    return OTHER;
  }
  const recorded = decodeInputs(entry.inputs);
  const seen = recorded === undefined ? rebuild(entry, operation, time) : withKnownFacts(recorded);
  const identity = identityIn(entry);
  const context = contextOf(entry.callerContext);
  const decisionInputs = seen &&
    identity && { ...seen, ...digestIn(entry), ...identity, ...(context && { context }) };
  return {
    kind: 'request',
    request: {
      leaf,
      time,
      query: { spiffeId: subject, operation, key, algorithm, decisionInputs },
      marked: marksOf(operation, recorded),
      identity,
      effect: decision,
      isAsked:
        decision === 'deny'
          ? reason === 'APPROVAL_REQUIRED'
          : isRecord(entry.inputs) && isRecord(entry.inputs.approval),
      rule,
      isUnused: decision === 'allow' && entry.performed === 'no',
      isIncomplete: decisionInputs === undefined,
      // A refusal by a rule's limit has no `input`.
      isUncounted:
        reason === 'RATE_LIMITED' &&
        (operation === 'verify' || (operation === 'decrypt' && isRecord(entry.input))),
      isKeyAbsent: isRecord(entry.inputs) && entry.inputs.absent === true,
      isRawKey: isRecord(entry.inputs) && entry.inputs.raw === true,
      isTypedKey: showsTypedKey(entry),
    },
  };
}

function withKnownFacts({ decisionInputs, partial }: RecordedDecisionInputs): DecisionInputs {
  return partial === undefined ? decisionInputs : { ...decisionInputs, typed: partial.typed };
}

/** The broker does not parse the content of a caller that has no rule, so that entry has no facts either. */
function marksOf(operation: Operation, recorded: RecordedDecisionInputs | undefined): unknown {
  if (!TYPED.has(operation) || recorded?.decisionInputs.typed !== undefined) return undefined;
  return recorded?.partial?.marked ?? WITHHELD;
}

function isPolicyDecision(decision: unknown, reason: unknown): decision is 'allow' | 'deny' {
  return decision === 'allow' || (decision === 'deny' && POLICY_REASONS.has(reason));
}

function showsTypedKey({ operation, performed, detail }: { readonly [name: string]: unknown }): boolean {
  if (isRecord(detail) && detail.why === RAW_SIGNING_ENDED) return true;
  return TYPED.has(String(operation)) && performed === 'yes';
}

/** Returns `request.digest`. The broker omits it from `inputs` if it equals the entry's `input.sha256`. */
function digestIn({ operation, inputs, input }: { readonly [name: string]: unknown }): { digest?: string } {
  if (isRecord(inputs) && typeof inputs.digest === 'string') return { digest: inputs.digest };
  if (operation !== 'sign' || !isRecord(input) || typeof input.sha256 !== 'string') return {};
  if (input.kind === 'digest' && input.bytes !== 32) return {};
  return { digest: `sha256:${Buffer.from(input.sha256, 'base64url').toString('hex')}` };
}

function identityIn({ attested, proof }: { readonly [name: string]: unknown }): RecordedRequest['identity'] {
  const proven = proof === true ? { isProven: true } : {};
  if (attested === undefined) return proven;
  const { data } = recordedAttested.safeParse(attested);
  // A caller without a credential has only the origin of its certificate here, which rules do not see.
  if (data?.evidence.length === 0 && isRecord(attested) && 'origin' in attested) return proven;
  return data && { ...proven, attested: data };
}

function readSettings({ key, detail }: { readonly [name: string]: unknown }): RecordedEntry {
  const settings = isRecord(detail) ? detail.settings : undefined;
  if (typeof key !== 'string' || !isRecord(settings) || typeof settings.rawSigning !== 'boolean')
    return OTHER;
  return { kind: 'key', key, isRawKey: settings.rawSigning };
}

/** Tracks the keys that allow raw signing, and those that have made a typed signature, as far as the audit log shows. */
export class RawKeys {
  readonly #keys = new Set<string>();
  readonly #typed = new Set<string>();

  /** Call with every entry, in log order. */
  learn(recorded: RecordedEntry): void {
    if (recorded.kind === 'request') {
      const { isRawKey, isTypedKey, query } = recorded.request;
      if (isRawKey) this.#keys.add(query.key);
      if (isTypedKey) this.#typed.add(query.key);
    }
    if (recorded.kind === 'crl') this.#typed.add(recorded.key);
    if (recorded.kind !== 'key') return;
    if (recorded.isRawKey) this.#keys.add(recorded.key);
    else this.#keys.delete(recorded.key);
  }

  has(key: string): boolean {
    return this.#keys.has(key);
  }

  isTyped(key: string): boolean {
    return this.#typed.has(key);
  }
}

/** Rebuilds the inputs of an entry that predates `inputs` from its other fields. Denials lack those fields. */
function rebuild(
  entry: { readonly [name: string]: unknown },
  operation: Operation,
  time: string,
): DecisionInputs | undefined {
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

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
