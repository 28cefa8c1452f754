/** Implements Admin.DeclarePinChange, and describes the date of a token's PIN. */

import { parseInstant } from '../../../policy/names/instant.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { isFutureDated } from '../../common/schedule-clock.ts';
import type { PinOwner } from '../../keys/tokens/pin-age/pin-date.ts';
import { isExempt, ownerOf, type PinAge, type PinDates } from '../../keys/tokens/pin-age/pin-dates.ts';
import type { SwappingToken } from '../../keys/tokens/workers/swapping-token.ts';
import type { OperatorClock } from './clock-service.ts';
import { type OperatorMethods, requireReason } from './operator-methods.ts';
import type { WorkerServices } from './worker-service.ts';

export function servePinDates(
  { serve, change, position }: OperatorMethods,
  { workers, clock }: WorkerServices & { readonly clock: OperatorClock },
  pinDates: PinDates,
): void {
  serve('Admin', 'DeclarePinChange', async (request, permission) => {
    requireReason(request.reason);
    const token = workers().named(request.token);
    const date = await pinDates.declaration(requireOwner(token), declaredTime(request.changedAt, clock));
    const { serial, role, revision } = date;
    const changedAt = new Date(date.since).toISOString();
    const before = describePinAge(pinDates.ageOf(token)).pinSince;
    permission.recheck();
    const { leafIndex } = await change(
      permission,
      { token: token.name, serial, role, changedAt, before, revision, why: request.reason },
      () => pinDates.declare(date),
      { kind: 'token' },
    );
    return { log: position(leafIndex), token: token.name, ...describePinAge(pinDates.ageOf(token)) };
  });
}

export function describePinAge({ state, date }: PinAge) {
  return {
    pinState: state,
    pinSince: date === undefined ? '' : new Date(date.since).toISOString(),
    pinBasis: date?.basis ?? '',
  };
}

function requireOwner(token: SwappingToken): PinOwner {
  const owner = ownerOf(token);
  if (owner !== undefined) return owner;
  const why = isExempt(token)
    ? 'it has no PIN, or its module ignores the PIN'
    : `it was never reached; see ${lastmile`tokens status ${token.name}`}`;
  throw new Failure('CONFLICT', `no date is recorded for token ${token.name}: ${why}`, {
    because: 'token-state',
  });
}

/** A date in the future would postpone the alarm, and a wrong clock cannot tell whether a date is one. */
function declaredTime(text: string, clock: OperatorClock): number {
  const failure = clock.datingFailure?.();
  if (failure !== undefined) throw failure;
  if (text === '') return clock.now();
  const time = parseInstant(text);
  if (time === undefined || time < 0) {
    throw new Failure('REQUEST_INVALID', 'the date of the change must be an RFC 3339 time after 1970');
  }
  if (isFutureDated(time, clock)) {
    const now = new Date(clock.now()).toISOString();
    throw new Failure(
      'REQUEST_INVALID',
      `the date of the change is in the future, because the broker's time is ${now}: declare a change after you have made it`,
    );
  }
  return Math.min(time, clock.now());
}
