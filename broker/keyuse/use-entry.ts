/** Builds the audit entry of a key use, which `steps/conclude.ts` or `steps/refuse.ts` then appends. */

import { AdapterError, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import type { ContentRead } from '../../policy/decision.ts';
import { encodeInputs } from '../../policy/replay/replay-inputs.ts';
import type { Attempt, DigestedContent, EntryDraft, EntryValue } from '../audit/entry/entry.ts';
import { denied, Failure } from '../common/errors/failure.ts';
import { callerFields } from '../identity/caller-facts.ts';
import { isCompromised } from '../keys/key-state.ts';
import type { Performed, Reason } from '../proto/reasons.ts';
import type { UseReservation } from './enforcement/reservation.ts';
import type { Permitted, ReservedUse, Use } from './use.ts';

/** The size limit of an entry's `inputs`, as JSON (docs/reference/audit-formats.md). */
const MAX_INPUTS_BYTES = 4096;

/** Reasons that are audited as denials. The others mean that the broker could not serve the request. */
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

type Draft = { -readonly [Field in keyof EntryDraft]: EntryDraft[Field] };

/**
 * Initialises every optional field, so that all drafts have one object shape and can be completed without a copy.
 * `generation` is the leaf index of the runtime manifest.
 */
export function baseUseEntry(use: Use, generation: number, decision: EntryDraft['decision']): Draft {
  const { caller, key, algorithm } = use;
  const { subject, credential, credentialKey, peer, authorities, attested, proof } = callerFields(caller);
  return {
    kind: 'key-use',
    subject,
    credential,
    credentialKey,
    peer,
    authorities,
    attested,
    proof,
    callerContext: use.decisionInputs.context,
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

/** Returns the draft entry of a permitted use, whether it succeeded or failed. */
export function permittedUseEntry(
  { permitted, reservation, attempts, input }: ReservedUse,
  generation: number,
  performed: Performed,
  reads: readonly ContentRead[],
): Draft {
  const { decision, version, call } = permitted;
  const draft = baseUseEntry(permitted, generation, 'allow');
  draft.version = version?.version;
  draft.rule = reservation.rule;
  draft.policy = decision.policyHash;
  draft.performed = performed;
  draft.input = input;
  draft.attempts = attempts;
  const tried = permitted.triedBefore && versionsOfAttempts(permitted, attempts);
  draft.inputs = inputsOf(permitted, reservation, tried, reads);
  draft.request = call.request?.id;
  draft.repeats = call.request?.earlier?.leafIndex;
  return draft;
}

/** Returns the key version of each attempt. */
export function versionsOfAttempts(
  { triedBefore = [], version }: Permitted,
  attempts: readonly Attempt[],
): number[] {
  return attempts.map((_, index) => triedBefore[index] ?? version?.version ?? 0);
}

const GENERIC_DENIAL = denied().message;
const MAX_WHY_LENGTH = 300;

/** Records why a request was refused although a rule matched, because replaying the rules cannot show that. */
export function refusalDetail(why: string): EntryDraft['detail'] {
  return why === GENERIC_DENIAL ? undefined : { why: why.slice(0, MAX_WHY_LENGTH).toWellFormed() };
}

/** Describes one attempt on one token. `started` is a `performance.now()` time. */
export function describeAttempt(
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

/** Returns `no` if none of the attempts can have used the key, otherwise `unknown`. */
export function performedOf(attempts: readonly Attempt[]): Performed {
  return attempts.every((made) => made.performed === 'no') ? 'no' : 'unknown';
}

/** Raises the failure's `performed`, because an earlier attempt may have used the key even if the last did not. */
export function withEarlierAttempts(failure: Failure, attempts: readonly Attempt[]): Failure {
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

/** Reservations use the same digest as the entry, so that they can be rebuilt from the audit log. */
export function contentDigestOf({ sha256 }: DigestedContent): Buffer {
  return Buffer.from(sha256 ?? '', 'base64url');
}

/** Adds `raw` for an allowed raw signature, `expires` for typed content, or `compromised` for such a version. */
export function decisionInputFields(
  use: Use & Partial<Pick<Permitted, 'version'>>,
  reads: readonly ContentRead[],
  isRefused = false,
): ReturnType<typeof encodeInputs> {
  const { digest } = use.decisionInputs;
  let inputs = encodeInputs(use.decisionInputs, reads);
  // The entry of a permitted use already has a SHA-256 in `input`.
  if (digest !== undefined && (isRefused || !digest.startsWith('sha256:'))) inputs = { ...inputs, digest };
  if (use.operation === 'sign' && use.version?.rawSigning === true) return { ...inputs, raw: true };
  // Recorded separately from the typed facts, which are omitted if they are large.
  if (use.expiresAt !== undefined) return { ...inputs, expires: use.expiresAt };
  const reading = use.opened ?? use.version;
  return reading !== undefined && isCompromised(reading.state) ? { ...inputs, compromised: true } : inputs;
}

/** Recovery recounts `guesses`. The numbers let impact reports find locked and forged records without the policy. */
function guessLimitFields({ guesses, maxDecryptions }: Permitted): Record<string, EntryValue> | undefined {
  if (maxDecryptions !== undefined) return { maxDecryptions };
  const last = guesses?.at(-1);
  if (guesses === undefined || last === undefined) return undefined;
  return {
    guesses: guesses.map(({ counter }) => counter),
    maxDecryptions: last.max,
    attemptsLeft: last.attemptsLeft,
  };
}

/** Returns the entry's `inputs`: the decision's inputs, the reservations, and the verdicts of dry-run rules. */
function inputsOf(
  permitted: Permitted,
  reservation: UseReservation,
  tried: readonly number[] | undefined,
  reads: readonly ContentRead[],
): NonNullable<EntryDraft['inputs']> {
  const { observed } = reservation;
  const rules = reservation.allowance?.rules;
  const costs = costFields(permitted, reservation, tried);
  if (costs === undefined && observed.length === 0 && rules === undefined) {
    return decisionInputFields(permitted, reads);
  }
  const all = {
    ...decisionInputFields(permitted, reads),
    ...costs,
    ...(rules === undefined ? {} : { rules }),
    ...observedFields(observed),
  };
  return fits(all) ? all : withRoomFor(costs ?? {}, permitted);
}

/** Returns the verdicts of dry-run rules: for each, its first unmet term. */
export function observedFields(observed: UseReservation['observed'] = []): { observed?: EntryValue } {
  const notes = observed.slice(0, 8).map(({ rule, missing }) => [rule, (missing[0] ?? '').slice(0, 128)]);
  return notes.length === 0 ? {} : { observed: notes };
}

/** Returns what a restart, reconciliation or a report counts again from the entry, or undefined if there is nothing. */
function costFields(
  permitted: Permitted,
  { charges, guards, approval, allowance }: UseReservation,
  tried: readonly number[] | undefined,
): { [name: string]: EntryValue } | undefined {
  const { request } = permitted.call;
  const guessLimit = guessLimitFields(permitted);
  const hasCosts =
    charges.length > 0 || guards.length > 0 || approval !== undefined || guessLimit !== undefined;
  // A use that reserves and stores nothing is not tracked across restarts, so its entry has no digest.
  const digest = request !== undefined && (hasCosts || request.isKept) ? request.storedDigest : undefined;
  const flag = allowanceFields(allowance);
  if (!hasCosts && digest === undefined && tried === undefined) return flag;
  return {
    ...flag,
    ...(digest === undefined ? {} : { request: digest }),
    ...(charges.length === 0 ? {} : { charges }),
    ...(guards.length === 0 ? {} : { guards }),
    ...guessLimit,
    ...(approval === undefined ? {} : { approval: approval.record }),
    ...(tried === undefined ? {} : { tried }),
  };
}

function allowanceFields(allowance: UseReservation['allowance']): { [name: string]: EntryValue } | undefined {
  const joined = allowance?.joined && { joined: allowance.joined };
  return allowance?.isBreakGlass ? { ...joined, breakGlass: true } : joined;
}

function fits(inputs: object): boolean {
  return Buffer.byteLength(JSON.stringify(inputs)) <= MAX_INPUTS_BYTES;
}

/** Reservations must be recounted after a restart, so other inputs are dropped to make room for them. */
function withRoomFor(
  costs: { [name: string]: EntryValue },
  permitted: Permitted,
): NonNullable<EntryDraft['inputs']> {
  const { decisionInputs } = permitted;
  const least = {
    ...decisionInputFields({ ...permitted, decisionInputs: { ...decisionInputs, typed: undefined } }, []),
    ...costs,
  };
  if (fits(least)) return least;
  // Without its context, impact reports count the entry among those whose owner is unknown.
  const named = { ...costs, ...(decisionInputs.encryption && { encryption: decisionInputs.encryption }) };
  return fits(named) ? named : costs;
}
