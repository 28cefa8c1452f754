/**
 * Encodes and decodes an audit entry's `inputs`, so that the request can be replayed under another policy.
 *
 * The encoding is JSON without nulls or fractions, with the names `at`, `doubt`, `bytes`, `content`, `pinned`,
 * `emergency`, `encryption`, `evidence`, `issued`, `peer` and `typed`. The broker adds limit charges, guard reservations, `raw` (the
 * key allows raw signing) and `expires` (a JWT's or certificate's expiry, in Unix milliseconds).
 */

import { isRecord } from '../../broker/base/unknown.ts';
import type { ContentRead, DecisionInputs } from '../decision.ts';
import { CONTENTS } from '../operations.ts';
import type { InputValue } from './fact-encoding.ts';
import { decodeContent, encodeContent, type RecordedContent } from './recorded-content.ts';

interface Inputs {
  readonly [name: string]: InputValue;
}

/** The maximum UTF-8 size of `encodeInputs`. The rest of an entry's 4 KiB is for limit charges and guards. */
export const MAX_INPUTS_BYTES = 3072;

export interface RecordedDecisionInputs {
  /** Has `typed` only if the entry holds all of the typed facts. */
  readonly decisionInputs: DecisionInputs;
  /** Set if the entry holds only a part of them. */
  readonly partial?: RecordedContent;
}

const MAX_EVIDENCE = 16;
const MAX_WORD = 64;
/** The maximum JSON size of all inputs except the typed facts or encryption context. A request never has both. */
const FRAME_BYTES = 1536;

/**
 * @param reads what the rules read of the typed content
 * @throws TypeError if the time or its uncertainty is invalid; the request then fails closed
 */
export function encodeInputs(decisionInputs: DecisionInputs, reads: readonly ContentRead[] = []): Inputs {
  const {
    now,
    clockDoubtMs,
    bytes,
    content,
    version,
    typed,
    encryption,
    evidence,
    svidIssuedAt = 0,
    peerAddress,
  } = decisionInputs;
  // Entries hold whole milliseconds. Round the uncertainty up, so that a replay never assumes a more accurate clock.
  const at = Math.floor(now);
  const doubt = Math.ceil(clockDoubtMs);
  if (!Number.isSafeInteger(at)) throw new TypeError('the request time is invalid');
  if (Number.isNaN(doubt) || doubt < 0) throw new TypeError('the clock uncertainty is invalid');
  // Insert the fields in sorted order, as the entry stores them.
  const inputs: Record<string, InputValue> = { at, bytes, content };
  if (doubt !== 0) inputs['doubt'] = Number.isSafeInteger(doubt) ? doubt : 'unknown';
  if (decisionInputs.isEmergency === true) inputs['emergency'] = true;
  if (encryption !== undefined) inputs['encryption'] = encryption;
  inputs['evidence'] = evidence.slice(0, MAX_EVIDENCE).map((kind) => kind.slice(0, MAX_WORD));
  if (svidIssuedAt > 0) inputs['issued'] = svidIssuedAt;
  inputs['peer'] = peerAddress.slice(0, MAX_WORD);
  if (version !== 0) inputs['pinned'] = version;
  if (decisionInputs.isRawMigration === true) inputs['rawCiphertext'] = true;
  if (decisionInputs.addsContext === true) inputs['addedContext'] = true;
  if (typed !== undefined) inputs['typed'] = encodeContent(typed, reads, MAX_INPUTS_BYTES - FRAME_BYTES);
  return inputs;
}

/** Returns undefined unless `inputs` came from `encodeInputs`. The entry is then replayed from its other fields. */
export function decodeInputs(inputs: unknown): RecordedDecisionInputs | undefined {
  if (!isRecord(inputs)) return undefined;
  const { at, doubt = 0, bytes, content, pinned = 0, evidence, issued, peer, typed } = inputs;
  const encryption = recordedEncryption(inputs);
  const kind = CONTENTS.find((candidate) => candidate === content);
  if (
    !isCount(at) ||
    !(isCount(doubt) || doubt === 'unknown') ||
    !isCount(bytes) ||
    kind === undefined ||
    !isCount(pinned) ||
    encryption !== inputs.encryption ||
    !Array.isArray(evidence) ||
    !evidence.every((word) => typeof word === 'string') ||
    typeof peer !== 'string'
  ) {
    return undefined;
  }
  const recorded = typed === undefined ? undefined : decodeContent(typed);
  if (typed !== undefined && recorded === undefined) return undefined;
  const isPartial = recorded?.marked !== undefined;
  return {
    decisionInputs: Object.freeze({
      now: at,
      clockDoubtMs: doubt === 'unknown' ? Number.POSITIVE_INFINITY : doubt,
      bytes,
      content: kind,
      version: pinned,
      ...(inputs.rawCiphertext === true && { isRawMigration: true }),
      ...(inputs.addedContext === true && { addsContext: true }),
      ...(inputs.emergency === true && { isEmergency: true }),
      typed: isPartial ? undefined : recorded?.typed,
      ...(encryption && { encryption }),
      evidence: Object.freeze([...evidence]),
      ...(isCount(issued) ? { svidIssuedAt: issued } : {}),
      peerAddress: peer,
    }),
    ...(isPartial && { partial: recorded }),
  };
}

/** Returns the encryption context in an entry's `inputs`, or undefined if it is absent or malformed. */
export function recordedEncryption(inputs: unknown): DecisionInputs['encryption'] {
  const pairs = isRecord(inputs) ? inputs.encryption : undefined;
  return isRecord(pairs) && Object.values(pairs).every((value) => typeof value === 'string')
    ? (pairs as Record<string, string>)
    : undefined;
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
