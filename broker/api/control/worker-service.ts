/** Implements the Admin RPCs that change a token's PIN or module. Both come only from lastmile.yaml. */

import { Failure } from '../../common/errors/failure.ts';
import { isLoggedIn } from '../../keys/token-keys.ts';
import type { SwappingToken } from '../../keys/tokens/workers/swapping-token.ts';
import type { TokenWorkers } from '../../keys/tokens/workers/token-workers.ts';
import type { HoldLoginsRequest__Output } from '../../proto/gen/lastmile/v1/HoldLoginsRequest.ts';
import { type OperatorMethods, type Permission, requireReason } from './operator-methods.ts';

export interface WorkerServices {
  readonly workers: () => TokenWorkers;
}

const MAX_TRIAL_SECONDS = 3600;

export function serveWorkers(
  { serve, change, position }: OperatorMethods,
  { workers }: WorkerServices,
): void {
  const pins = () => workers().shared?.plans ?? workers().pins;

  async function changeToken(
    request: HoldLoginsRequest__Output,
    permission: Permission,
    more: Record<string, string | boolean>,
    run: (token: SwappingToken) => Promise<void>,
  ) {
    requireReason(request.reason);
    const token = workers().named(request.token);
    const detail = {
      token: token.name,
      serial: token.knownSerial ?? '',
      why: request.reason,
      ...more,
    };
    const { leafIndex } = await change(permission, detail, () => run(token), { kind: 'token' });
    return { log: position(leafIndex), token: token.name };
  }

  serve('Admin', 'ChangePin', (request, permission) => {
    const { othersHold } = request;
    return changeToken(request, permission, { othersHold }, (token) => pins().change(token, othersHold));
  });
  serve('Admin', 'HoldLogins', (request, permission) =>
    changeToken(request, permission, {}, (token) => pins().hold(token)),
  );
  serve('Admin', 'ReleaseLogins', (request, permission) => {
    const { use } = request;
    if (use !== 'pin' && use !== 'next_pin')
      throw new Failure('REQUEST_INVALID', '`use` is `pin` or `next_pin`');
    return changeToken(request, permission, { use }, (token) => pins().release(token, use));
  });
  serve('Admin', 'SwapModule', async ({ tokens, reason, trialSeconds }, permission) => {
    requireReason(reason);
    if (tokens.length === 0 || trialSeconds > MAX_TRIAL_SECONDS)
      throw new Failure(
        'REQUEST_INVALID',
        'a swap needs at least one token, and its trial may last at most one hour',
      );
    const named = [...new Set(tokens.map((word) => workers().named(word)))];
    const { value, leafIndex } = await change(
      permission,
      { tokens: named.map(({ name }) => name), trialSeconds, why: reason },
      () => workers().modules.swap(named, trialSeconds * 1000),
      { kind: 'token' },
    );
    return { log: position(leafIndex), tokens: value.map(({ name }) => name) };
  });
  serve('Admin', 'ListTokenChanges', () => ({
    tokens: workers().tokens.map((token) => {
      const { serial, step, isHeld, isRunning, problem, advice } = workers().pins.describe(token);
      const others = workers().shared?.plans.behind(serial);
      return {
        token: token.name,
        serial,
        held: isHeld,
        pinStep: step,
        pinRunning: isRunning,
        pinProblem: problem,
        pinAdvice: advice,
        pinInUse: workers().pins.settingInUse(token) ?? '',
        inCluster: others !== undefined,
        othersBehind: others?.lines ?? [],
        othersRunning: others?.isAwaited ?? false,
        moduleSha256: token.info?.moduleSha256 ?? '',
        swapPending: workers().modules.isPending(token),
        swapProblem: isLoggedIn(token)
          ? workers().modules.problem(token)
          : `it is ${token.state}: ${token.advice ?? ''}`,
      };
    }),
  }));
}
