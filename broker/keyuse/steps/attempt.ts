/** The attempt loop, through which every operation of a workload or an issuer reaches a token. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Permitted, TokenWork } from '../use.ts';
import { CiphertextConfirmation } from './confirm-ciphertext.ts';
import type { StepParts } from './parts.ts';
import { referAfter, referFirst } from './refer.ts';
import { askPeer, withSecondAttempt } from './second-attempt.ts';
import {
  type Answer,
  type AttemptedUse,
  type AttemptOutcome,
  TokenAttempt,
  type TokenFault,
} from './token-attempt.ts';

/** Makes attempts until one succeeds, with one failover after a token's fault. @throws Refused; Failure, audited */
export async function attemptOnTokens<T>(
  parts: StepParts,
  use: AttemptedUse,
  work: TokenWork<T>,
): Promise<T> {
  const answer = await tryOnTokens(parts, use, work);
  if (!(answer instanceof Failure)) return answer.value;
  const audited = await use.failed(answer);
  throw work.onFailure?.(audited) ?? audited;
}

/** Like `attemptOnTokens`, but names the token that answered, and returns a failure unaudited. @throws Refused */
export async function tryOnTokens<T>(
  parts: StepParts,
  use: AttemptedUse,
  work: TokenWork<T>,
): Promise<Answer<T> | Failure> {
  const referral = referFirst(parts, use, work);
  if (referral !== undefined) return referral;
  let { only } = use.permitted;
  let faultyToken: TokenAdapter | undefined;
  let failure: Failure | undefined;
  while (failure === undefined) {
    const confirmation = work.newCiphertext && new CiphertextConfirmation(parts, use, work);
    const attempt = new TokenAttempt(parts, use, confirmation?.work ?? work, only);
    let outcome = await withSecondAttempt(parts, use, attempt, attempt.make(faultyToken));
    if (confirmation !== undefined) outcome = await confirmation.confirm(outcome);
    else if (isRejection(outcome)) outcome = await confirmRejection(parts, use, attempt, outcome);
    switch (outcome.kind) {
      case 'succeeded':
        return outcome;
      case 'stopped':
        failure = referAfter(parts, use, outcome.failure, only);
        break;
      case 'policy-changed':
        failure = await outcome.reserveAgain();
        break;
      case 'needs-other-token':
        only = outcome.serials;
        break;
      case 'token-fault':
        if (faultyToken !== undefined || !outcome.mayFailOver) {
          failure = referAfter(parts, use, outcome.report(), only);
        }
        faultyToken = outcome.token;
        only = narrowed(only, outcome.retryOn);
        break;
    }
  }
  return failure;
}

function narrowed(only: Permitted['only'], serials: readonly string[] | undefined): Permitted['only'] {
  if (serials === undefined) return only;
  return new Set(serials.filter((serial) => only?.has(serial) ?? true));
}

function isRejection<T>(outcome: AttemptOutcome<T>): outcome is TokenFault & { isRejection: true } {
  return outcome.kind === 'token-fault' && outcome.isRejection;
}

/**
 * No public key can check that an AES-GCM ciphertext is invalid, so a peer decrypts it too. Healthy tokens differ in the
 * lengths that they accept, so the peer's plaintext quarantines nobody. The rejection itself has triggered a test.
 */
async function confirmRejection<T>(
  parts: StepParts,
  use: AttemptedUse,
  attempt: TokenAttempt<T>,
  rejection: TokenFault,
): Promise<AttemptOutcome<T>> {
  const { operation } = attempt;
  if (operation?.call !== 'decrypt' || operation.algorithm !== 'A256GCM') return rejection;
  if (use.allowsExtraSend?.() !== true) return rejection;
  const rejections = use.attempts.filter(({ reason }) => reason === 'CIPHERTEXT_REJECTED');
  if (new Set(rejections.map(({ token }) => token)).size > 1) return rejection;
  return (await askPeer(parts, attempt, rejection.token)) ?? rejection;
}
