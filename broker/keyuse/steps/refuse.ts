/** Audits the requests that a step refuses. */

import { auditFailure } from '../../audit/entry/audit-failure.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { withWrongNetwork } from '../../audit/entry/wrong-network.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Refused, Use } from '../use.ts';
import { baseUseEntry, decisionInputFields, observedFields, refusalDetail } from '../use-entry.ts';
import { contentReadBy, isDeniedOnlyByAddress } from './decide.ts';
import type { StepParts } from './parts.ts';

/** Audits a refusal and returns the error for the caller. If the entry cannot be written, returns that failure. */
export function refuse(parts: StepParts, refused: Refused): Promise<Failure> {
  const { use, failure, decision, notes, operatorDetail } = refused;
  use.call.trace?.enter('entry');
  const reads = contentReadBy(parts, use);
  return appendRefusal(parts, use, failure, {
    ...baseUseEntry(use, parts.generation(), 'deny'),
    reason: failure.reason,
    performed: 'no',
    rule: decision?.rule ?? '',
    policy: decision?.policyHash ?? parts.policy().hash,
    inputs: { ...decisionInputFields(use, reads, true), ...observedFields(decision?.observed), ...notes },
    detail: decision?.effect === 'allow' ? refusalDetail(operatorDetail || failure.message) : undefined,
  });
}

/** Writes or counts the entry of a request that reached no token, and returns the error for the caller. */
export async function appendRefusal(
  parts: StepParts,
  use: Use,
  failure: Failure,
  refusal: EntryDraft,
): Promise<Failure> {
  const { audit, successors, refusedDecryptions } = parts;
  const isWrongNetwork = failure.reason === 'POLICY_DENIED' && isDeniedOnlyByAddress(parts, use);
  const draft = isWrongNetwork ? withWrongNetwork(refusal, 'sole-cause') : refusal;
  let entry: string | number | undefined;
  const onCounted = (first?: number): void => {
    entry = first === undefined ? 'counted' : `counted:${first}`;
  };
  try {
    const holding = refusedDecryptions?.notice(draft);
    const appended = await (holding === undefined
      ? audit.appendRefusal(draft, onCounted)
      : audit.append(holding));
    entry ??= appended?.leafIndex;
  } catch (error) {
    return auditFailure(error, 'no');
  }
  use.call.trace?.recorded();
  if (isWrongNetwork) parts.onWrongNetwork?.(use.caller, use.operation);
  if (failure.reason !== 'POLICY_DENIED' || entry === undefined) {
    return successors.delayUntilActive(use, failure);
  }
  // `metadata.entry` is the argument of `policy explain --entry`.
  const metadata = { ...failure.metadata, entry: `${entry}@${audit.origin}` };
  return new Failure(failure.reason, failure.message, { performed: failure.performed, metadata });
}
