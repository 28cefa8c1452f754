/** Limits the methods that need no rule, and that return audit entries, to the addresses where the workload works. */

import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import type { Handler } from '../wire/handler.ts';

export const WRONG_NETWORK = 'no rule lets this workload work from your address';

interface OwnNetworkOptions {
  readonly callerValidator: Pick<CallerValidator, 'identify' | 'refuse'>;
  /** True if the caller's rules allow nothing from its address, which it then also reports. */
  readonly stopsAtAddress: (caller: Caller, operation: string) => boolean;
}

/** An entry names the workload's addresses, which a denial withholds. A copy could also use up the owner's pages. */
export function onlyFromOwnNetwork(options: OwnNetworkOptions, operation: string, handler: Handler): Handler {
  const { callerValidator, stopsAtAddress } = options;
  return async (caller, call, payload) => {
    // Only a valid credential may raise a finding.
    await callerValidator.identify(caller, call, operation);
    if (stopsAtAddress(caller, operation)) {
      throw await callerValidator.refuse(
        caller,
        call,
        operation,
        new Failure('POLICY_DENIED', WRONG_NETWORK),
      );
    }
    return await handler(caller, call, payload);
  };
}
