/** Brings in another token while an attempt stalls, or to confirm an answer that no public key can check. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { StepParts } from './parts.ts';
import type { Answer, AttemptedUse, AttemptOutcome, TokenAttempt } from './token-attempt.ts';

/**
 * Returns the outcome of `first`, which keeps the whole deadline, unless it stalls and a second attempt answers sooner.
 * When this resolves, both attempts are recorded, and neither sends anything more.
 */
export function withSecondAttempt<T>(
  parts: StepParts,
  use: AttemptedUse,
  first: TokenAttempt<T>,
  making: Promise<AttemptOutcome<T>>,
): Promise<AttemptOutcome<T>> {
  const holders = use.permitted.version?.objects ?? parts.keys.tokens;
  if (holders.length < 2) return making;
  return new Promise((resolve, reject) => {
    let seconding: Promise<void> | undefined;
    const startSecond = (stalled: TokenAdapter): boolean => {
      if (use.allowsExtraSend?.() !== true) return true;
      if (!parts.stalls.hasBudget(use.subject)) return false;
      const slot = first.spareSlot(stalled, 'any');
      if (slot === undefined) return false;
      parts.stalls.charge(use.subject);
      const second = first.another();
      first.rival = second;
      second.rival = first;
      seconding = second.makeOn(slot, 'second').then(secondEnded, reject);
      return true;
    };
    const secondEnded = (outcome: AttemptOutcome<T>): void => {
      // The first token may yet succeed where the second has failed, or has rejected a ciphertext.
      if (outcome.kind === 'succeeded') resolve(outcome);
    };
    const firstEnded = async (outcome: AttemptOutcome<T>): Promise<void> => {
      unwatch();
      const isSuperseded = first.isAbandoned;
      if (seconding !== undefined && (outcome.kind === 'token-fault' || isSuperseded)) await seconding;
      // Without this, a second attempt could go on after a freeze, or after the audit entry.
      first.rival?.abandon();
      resolve(outcome);
    };
    const unwatch = parts.stalls.watch(first, startSecond);
    making.then(firstEnded, reject);
  });
}

/** Repeats the work of `asked` on a peer of `token`. Resolves to undefined if none is free, or if it fails or stalls. */
export async function askPeer<T>(
  parts: StepParts,
  asked: TokenAttempt<T>,
  token: TokenAdapter,
): Promise<Answer<T> | undefined> {
  const slot = asked.spareSlot(token, 'peer');
  if (slot === undefined) return undefined;
  const check = asked.another();
  return await unlessStalled(parts, check, check.makeOn(slot, 'check'));
}

/** Resolves to the attempt's answer. If it fails, or is abandoned because it stalls, resolves to undefined. */
export function unlessStalled<T>(
  { stalls }: StepParts,
  attempt: TokenAttempt<T>,
  making: Promise<AttemptOutcome<T>>,
): Promise<Answer<T> | undefined> {
  return new Promise((resolve, reject) => {
    const unwatch = stalls.watch(attempt, () => {
      attempt.abandon();
      resolve(undefined);
      return true;
    });
    making.finally(unwatch).then((outcome) => resolve(answerOf(outcome)), reject);
  });
}

function answerOf<T>(outcome: AttemptOutcome<T>): Answer<T> | undefined {
  return outcome.kind === 'succeeded' ? outcome : undefined;
}
