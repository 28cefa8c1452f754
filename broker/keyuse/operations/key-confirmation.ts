/** Lets a workload that `rotation.confirmedBy` names confirm that a key's next version is in place. */

import type { PolicySet } from '../../../policy/decision.ts';
import { matchesPattern, spiffeIdSegments } from '../../../policy/rule/pattern.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import type { Rotations } from '../../keys/rotation/key-rotation.ts';
import type { Call } from '../idempotency/call.ts';
import type { OperationParts } from '../steps/operation.ts';
import { Refused } from '../use.ts';
import { isOutsideNetworks, lookupIntent } from './usable-keys.ts';

const OPERATION = 'confirm-key-version';
const WRONG_NETWORK = 'no rule lets this workload work from your address';

export interface KeyConfirmationOptions extends OperationParts {
  readonly confirmations?: (() => Pick<Rotations, 'isConfirmable' | 'confirm'>) | undefined;
}

/** A workload confirms only as itself, never on behalf of a subject. */
export function mayConfirm(policy: PolicySet, { identity }: Caller, key: string): boolean {
  const patterns = policy.keyTerms(key)?.rotation.confirmedBy ?? [];
  return (
    actsFor(identity) === undefined &&
    patterns.some((pattern) => matchesPattern(pattern, spiffeIdSegments(identity.spiffeId)))
  );
}

export class KeyConfirmation {
  readonly #options: KeyConfirmationOptions;

  constructor(options: KeyConfirmationOptions) {
    this.#options = options;
  }

  /** Idempotent. Only the call that changes the rotation is audited as a change. */
  confirm(
    caller: Caller,
    call: Call,
    { key, version }: { readonly key: string; readonly version: number },
  ): Promise<void> {
    const { useKey, policy, confirmations, onWrongNetwork } = this.#options;
    return useKey(caller, call, {
      intent: lookupIntent(OPERATION, key, version),
      answer: async (use, access) => {
        const authorise = (): void => {
          if (!mayConfirm(policy(), caller, key)) throw new Refused(use, denied());
          if (!isOutsideNetworks(this.#options, caller)) return;
          onWrongNetwork?.(caller, OPERATION);
          throw new Refused(use, denied({ missing: [WRONG_NETWORK] }));
        };
        authorise();
        const rotations = confirmations?.();
        if (rotations === undefined) throw new Refused(use, denied());
        try {
          if (!rotations.isConfirmable(key, version)) return;
        } catch (error) {
          throw error instanceof Failure ? new Refused(use, error) : error;
        }
        const change = { operation: 'KeyUse.ConfirmKeyVersion', detail: { version } };
        await access.change(use, change, authorise, (recheck) => rotations.confirm(key, version, recheck));
      },
    });
  }
}
