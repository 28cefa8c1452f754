/** What an entry says of a use: who asked for what, its attempts, and what its decision saw and took. `Steps` writes it. */

import { AdapterError, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { encodeInputs } from '../../policy/replay/replay-inputs.ts';
import type { Attempt, DigestedContent, EntryDraft, EntryValue } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import { callerFields } from '../identity/caller-facts.ts';
import { isCompromised } from '../keys/key-state.ts';
import type { Performed, Reason } from '../proto/reasons.ts';
import type { Consumed } from './enforcement/consumed.ts';
import type { Permitted, Use, Work } from './use.ts';

/** What an entry has room for (broker/audit/README.md). */
const MAX_INPUTS_BYTES = 4096;

/** Reasons that are decisions against a request, not a lack of something to serve it with. */
export const DENIALS: ReadonlySet<Reason> = new Set<Reason>([
  'SVID_EXPIRED',
  'CREDENTIAL_FROZEN',
  'CREDENTIAL_EXPIRED',
  'CREDENTIAL_REVOKED',
  'POLICY_DENIED',
  'RATE_LIMITED',
  'KEY_UNUSABLE',
  'REQUEST_INVALID',
]);

/** A draft that its maker fills in. */
type Draft = { -readonly [Field in keyof EntryDraft]: EntryDraft[Field] };

/**
 * What entries of every kind say of a use, whatever was decided. `generation`: of the software, by leaf index.
 *
 * With every field that a use can have, so that all drafts have one shape and none is copied to be completed.
 */
export function subjectOf(use: Use, generation: number, decision: EntryDraft['decision']): Draft {
  const { caller, key, algorithm } = use;
  const { subject, credential, peer, authorities, attested, proof } = callerFields(caller);
  return {
    kind: 'key-use',
    subject,
    credential,
    peer,
    authorities,
    attested,
    proof,
    operation: use.recordedAs ?? use.operation,
    key: key === '' ? undefined : key,
    algorithm: algorithm === '' ? undefined : algorithm,
    generation,
    traceId: use.call.trace?.traceId,
    decision,
    latencyMicros: use.call.elapsedMicros,
    version: undefined,
    rule: undefined,
    policy: undefined,
    reason: undefined,
    performed: undefined,
    input: undefined,
    output: undefined,
    attempts: undefined,
    inputs: undefined,
    request: undefined,
    repeats: undefined,
    detail: undefined,
  };
}

/** What the entry of a permitted use says, however it ended. */
export function entryOf(
  { permitted, consumed, attempts, input }: Work,
  generation: number,
  performed: Performed,
): Draft {
  const { decision, version, call } = permitted;
  const draft = subjectOf(permitted, generation, 'allow');
  draft.version = version?.version;
  draft.rule = consumed.rule;
  draft.policy = decision.policyHash;
  draft.performed = performed;
  draft.input = input;
  draft.attempts = attempts;
  draft.inputs = inputsOf(permitted, consumed);
  draft.request = call.request?.id;
  draft.repeats = call.request?.earlier?.leafIndex;
  return draft;
}

/** One try on one token. `started`: `performance.now()`. */
export function attempt(
  token: TokenAdapter,
  outcome: Attempt['outcome'],
  started: number,
  error?: unknown,
): Attempt {
  const micros = Math.round((performance.now() - started) * 1000);
  const serial = token.info?.serial ?? '';
  const { region } = token;
  if (!(error instanceof AdapterError))
    return { token: serial, region, outcome, performed: outcome === 'failed' ? 'unknown' : 'yes', micros };
  return {
    token: serial,
    region,
    outcome,
    performed: error.performed,
    micros,
    reason: error.reason,
    ...(error.ckr === undefined ? {} : { ckr: error.ckr }),
  };
}

/** Whether an attempt that failed may have used the key. */
export function performedOf(attempts: readonly Attempt[]): Performed {
  return attempts.every((made) => made.performed === 'no') ? 'no' : 'unknown';
}

/** What an earlier attempt may have done is not undone by a later one that did not run. */
export function withHistory(failure: Failure, attempts: readonly Attempt[]): Failure {
  const worst = attempts.some((earlier) => earlier.performed === 'yes')
    ? 'yes'
    : attempts.some((earlier) => earlier.performed === 'unknown')
      ? 'unknown'
      : 'no';
  const order = ['no', 'unknown', 'yes'];
  if (order.indexOf(worst) <= order.indexOf(failure.performed)) return failure;
  return new Failure(failure.reason, failure.message, {
    performed: worst,
    metadata: { ...failure.metadata },
    cause: failure,
  });
}

/** Of the very bytes that the entry names, so that the log alone tells what may be tried again. */
export function digestIn({ sha256 }: DigestedContent): Buffer {
  return Buffer.from(sha256 ?? '', 'base64url');
}

/**
 * What the decision saw; of a signature over bare bytes also whether the key's catalog entry lets it make them, and whether
 * what was opened may be somebody else's work.
 */
export function seen(use: Use & Partial<Pick<Permitted, 'version'>>): ReturnType<typeof encodeInputs> {
  const inputs = encodeInputs(use.circumstances);
  if (use.operation === 'sign' && use.version?.rawSigning === true) return { ...inputs, raw: true };
  // Beside the facts, which are left out where they are large.
  if (use.expiresAt !== undefined) return { ...inputs, expires: use.expiresAt };
  const reading = use.opened ?? use.version;
  return reading !== undefined && isCompromised(reading.state) ? { ...inputs, compromised: true } : inputs;
}

/** Everything the decision saw, what it took, and what rules on probation would have said. */
function inputsOf(permitted: Permitted, consumed: Consumed): NonNullable<EntryDraft['inputs']> {
  const {
    circumstances,
    call: { request },
  } = permitted;
  const { charges, guards, observed, approval } = consumed;
  const rules = consumed.allowance?.rules;
  const hasCosts = charges.length > 0 || guards.length > 0 || approval !== undefined;
  // Of plain uses nothing is remembered beyond the broker's life: their entries have the id alone.
  const digest = request !== undefined && (hasCosts || request.isKept) ? request.digest : undefined;
  if (!hasCosts && observed.length === 0 && digest === undefined && rules === undefined)
    return seen(permitted);
  const costs: { [name: string]: EntryValue } = {
    ...(digest === undefined ? {} : { request: digest }),
    ...(charges.length === 0 ? {} : { charges }),
    ...(guards.length === 0 ? {} : { guards }),
    ...(approval === undefined ? {} : { approval: approval.record }),
  };
  const notes: EntryValue[] = observed
    .slice(0, 8)
    .map(({ rule, missing }) => [rule, (missing[0] ?? '').slice(0, 128)]);
  const all = {
    ...seen(permitted),
    ...costs,
    ...(rules === undefined ? {} : { rules }),
    ...(notes.length === 0 ? {} : { observed: notes }),
  };
  if (Buffer.byteLength(JSON.stringify(all)) <= MAX_INPUTS_BYTES) return all;
  // What was taken has to be counted again after a restart: everything else gives way to it.
  const least = {
    ...seen({ ...permitted, circumstances: { ...circumstances, typed: undefined } }),
    ...costs,
  };
  if (Buffer.byteLength(JSON.stringify(least)) <= MAX_INPUTS_BYTES) return least;
  return costs;
}
