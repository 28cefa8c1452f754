/** The first checks of a renewal, which also answer while renewal is off and its code is not loaded. */

import { Failure } from '../../common/errors/failure.ts';
import type { Caller, ConnectedPeer } from '../../identity/caller.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import type { RenewalSettings } from './lines.ts';

/** @throws Failure */
export function requireValidCaller(
  validator: Pick<CallerValidator, 'rejectionReason'>,
  caller: ConnectedPeer,
): asserts caller is Caller {
  if (caller.identity === undefined) {
    throw new Failure('POLICY_DENIED', 'a self-signed certificate cannot be renewed');
  }
  const rejection = validator.rejectionReason({ ...caller, isRenewing: true });
  if (rejection !== undefined) throw rejection;
}

/** @throws Failure */
export function requireOptedIn({ workloads }: RenewalSettings, id: string): void {
  if (workloads.includes(id)) return;
  throw new Failure(
    'POLICY_DENIED',
    `${id} has not opted in to renewal: ask an operator to add it to \`renewal.workloads\``,
  );
}
