/** Sends a caller to another member if this member's tokens cannot serve its allowed request, and nothing was performed. */

import { AdapterError, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { FitnessOfMember } from '../../keys/tokens/member-fitness.ts';
import { NoUsableToken } from '../../keys/tokens/placement.ts';
import { FITNESS, type Fitness } from '../../keys/tokens/token-fitness.ts';
import { causeOf } from '../../proto/causes.ts';
import type { Reason } from '../../proto/reasons.ts';
import type { Permitted, TokenWork } from '../use.ts';
import { performedOf } from '../use-entry.ts';
import type { StepParts } from './parts.ts';
import { type AttemptedUse, keyOperationOf, PolicyChanged } from './token-attempt.ts';

/** A slow token still serves a request whose deadline allows this many of its tests. Its caller may reach no other member. */
const SLOW_MARGIN = 4;
const TOKEN_FAULTS: ReadonlySet<Reason> = new Set([
  'TOKEN_UNREACHABLE',
  'KEY_UNUSABLE',
  'TOKEN_LOGIN_BLOCKED',
]);

/** A version that a use needs, and how well this member can serve it. */
interface Need {
  readonly version: KeyVersion | undefined;
  /** The serials that the request itself allows. */
  readonly only: Permitted['only'];
  readonly here: Fitness;
  /** The time within which a slow token must pass its test to count as fit. */
  readonly timeMs: number;
}

/** Call before the first attempt: once a sick token has been called, the key may have been used. */
export function referFirst(
  parts: StepParts,
  use: AttemptedUse,
  { laterVersion }: Pick<TokenWork<unknown>, 'laterVersion'>,
): Failure | undefined {
  if (!mayRefer(parts, use)) return undefined;
  const timeMs = (use.nextCall().deadline - performance.now()) / SLOW_MARGIN;
  const { version, only } = use.permitted;
  const first = { version, only, timeMs, here: fitnessHere(parts, use, only, timeMs) };
  const later = laterVersion === undefined ? [] : [laterNeed(parts, laterVersion, timeMs)];
  return referral(parts, use, [first, ...later]);
}

/** Returns a referral in place of `failure`, if the tokens caused it. */
export function referAfter(
  parts: StepParts,
  use: AttemptedUse,
  failure: Failure,
  only: Permitted['only'],
): Failure {
  if (failure.performed !== 'no' || !mayRefer(parts, use)) return failure;
  if (!isDueToTokens(failure)) return failure;
  // One request's error proves nothing against a token, and might be the same at every member.
  const here = failure instanceof NoUsableToken ? FITNESS.unable : fitnessHere(parts, use, only, 0);
  return referral(parts, use, [{ version: use.permitted.version, only, timeMs: 0, here }]) ?? failure;
}

function mayRefer({ members }: StepParts, use: AttemptedUse): boolean {
  return members !== undefined && use.mayBeReferred && performedOf(use.attempts) === 'no';
}

function isDueToTokens(failure: Failure): boolean {
  if (failure instanceof NoUsableToken) return true;
  if (causeOf(failure) === 'token-overloaded') return true;
  return failure.cause instanceof AdapterError && TOKEN_FAULTS.has(failure.reason);
}

function fitnessHere(parts: StepParts, use: AttemptedUse, only: Permitted['only'], timeMs: number): Fitness {
  const { version } = use.permitted;
  const operation = keyOperationOf(use.permitted, undefined);
  const tokens = parts.keys.tokens.filter(({ knownSerial = '' }) => only?.has(knownSerial) ?? true);
  return best(tokens, (token) => parts.pool.fitness.within(timeMs, token, version, operation));
}

function laterNeed({ keys, pool }: StepParts, version: KeyVersion, timeMs: number): Need {
  const here = best(keys.tokens, (token) => pool.fitness.ofVersion(token, version, timeMs));
  return { version, only: undefined, timeMs, here };
}

function best(tokens: readonly TokenAdapter[], fitnessOf: (token: TokenAdapter) => Fitness): Fitness {
  let found: Fitness = FITNESS.unable;
  for (const token of tokens) {
    const fitness = fitnessOf(token);
    if (fitness === FITNESS.fit) return fitness;
    if (fitness < found) found = fitness;
  }
  return found;
}

/** The first need is certain, and the others may follow. */
function referral(
  parts: StepParts,
  use: AttemptedUse,
  needs: readonly [Need, ...Need[]],
): Failure | undefined {
  if (needs.every(({ here }) => here === FITNESS.fit)) return undefined;
  if (needs.some((need) => areAllFrozen(parts, need))) return undefined;
  if (parts.members?.all().some((member) => isBetter(parts, member, needs)) !== true) return undefined;
  const message =
    "this member's tokens cannot serve the request now, and another member's can: send it again";
  return refusalOf(use) ?? new Failure('TOKEN_UNREACHABLE', message, { because: 'key-served-elsewhere' });
}

function areAllFrozen({ keys, pool }: StepParts, { version, only }: Need): boolean {
  const holders =
    version?.objects.flatMap(({ tokenSerial }) => keys.tokenOf(tokenSerial) ?? []) ?? keys.tokens;
  const allowed = holders.filter(({ knownSerial = '' }) => only?.has(knownSerial) ?? true);
  return allowed.length > 0 && allowed.every((token) => pool.fitness.isFrozen(token));
}

/** True if the member serves one need better and none worse. So it cannot find this member better in turn. */
function isBetter(parts: StepParts, member: FitnessOfMember, needs: readonly [Need, ...Need[]]): boolean {
  const there = ({ version, only, timeMs }: Need): Fitness =>
    member(version, (serial) => isAllowed(parts, only, serial), timeMs);
  if (there(needs[0]) >= FITNESS.failing) return false;
  if (needs.some((need) => there(need) > need.here)) return false;
  return needs.some((need) => there(need) < need.here);
}

/** The other member may not have applied a token's freeze yet. */
function isAllowed({ keys, pool }: StepParts, only: Permitted['only'], serial: string): boolean {
  if (only?.has(serial) === false) return false;
  const token = keys.tokenOf(serial);
  return token === undefined || !pool.fitness.isFrozen(token);
}

/** A freeze, a key's state or a denial may have begun during a wait, and moves no caller. */
function refusalOf(use: AttemptedUse): Failure | undefined {
  try {
    use.recheck(false);
  } catch (error) {
    if (error instanceof Failure) return error;
    if (!(error instanceof PolicyChanged)) throw error;
  }
  return undefined;
}
