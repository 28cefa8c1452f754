/** The first step of the request path, which fixes the caller, the operation and the time that the policy sees. */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import type { Caller } from '../../identity/caller.ts';
import { forArtefact, identityFacts } from '../../identity/caller-facts.ts';
import type { Call } from '../idempotency/call.ts';
import type { Intent, Use } from '../use.ts';
import type { StepParts } from './parts.ts';

export function beginUse({ clock }: StepParts, from: Caller, call: Call, intent: Intent): Use {
  const caller = forArtefact(from, intent);
  const { operation, request, content, bytes, typed, recordedAs, isContentCurrent, expiresAt } = intent;
  const { evidence, attested, svidIssuedAt, isProven } = identityFacts(caller);
  return {
    caller,
    call,
    operation,
    recordedAs,
    isContentCurrent,
    isSelfCertification: intent.isSelfCertification,
    keepsDataKey: intent.keepsDataKey,
    expiresAt,
    datedAt: expiresAt === undefined ? undefined : (call.request?.at ?? clock.now()),
    key: request.key,
    algorithm: request.algorithm,
    decisionInputs: {
      now: clock.now(),
      clockDoubtMs: clock.uncertaintyMs(),
      bytes,
      content,
      digest: intent.digest,
      version: request.version ?? 0,
      typed,
      evidence,
      attested,
      svidIssuedAt,
      isProven,
      peerAddress: hostOfPeer(caller.peer),
      context: call.context,
      isEmergency: call.isEmergency || undefined,
      encryption: intent.encryption,
      isRawMigration: intent.isRawMigration,
      addsContext: intent.addsContext,
    },
  };
}
