/** Implements the Admin RPCs that list, unblock, accept and drain tokens. */

import { reportedCustody } from '../../../hsm-adapters/profiles/software-modules.ts';
import { describeOverrides } from '../../../hsm-adapters/profiles/token-profile.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import type { PinDates } from '../../keys/tokens/pin-age/pin-dates.ts';
import { type LossSources, testOtherReplicas, tokenLossImpact } from '../../keys/tokens/token-loss-impact.ts';
import { describeMark, type TokenMarks } from '../../keys/tokens/token-marks.ts';
import type { TokenLoad } from '../../keys/tokens/token-pool.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import type { Freezes } from '../../state/freezes.ts';
import { truncateForAudit } from './free-text.ts';
import { type OperatorMethods, requireReason } from './operator-methods.ts';
import { describePinAge } from './pin-date-service.ts';

const PIN_DATES_WAIT_MS = 2000;

export interface TokenServices {
  readonly catalog: KeyCatalog;
  readonly keys: TokenKeys;
  readonly freezes: Freezes;
  readonly unblockToken: (name: string) => Promise<void>;
  readonly acceptToken: (name: string, serial: string) => Promise<void>;
  /** Resolves to the in-flight count once durable. `check` throws to refuse, and no other drain intervenes. */
  readonly drainToken: (name: string, check: () => void) => Promise<number>;
  readonly undrainToken: (name: string) => Promise<void>;
  readonly marks: TokenMarks;
  readonly fitness: LossSources['fitness'];
  readonly tokenLoad: (token: TokenKeys['tokens'][number]) => TokenLoad;
  readonly pinDates?: PinDates;
}

export function serveTokens({ serve, change, position }: OperatorMethods, services: TokenServices): void {
  serve('Admin', 'ListTokens', async ({ beforeDrain }, _permission, call) => {
    await testBeforeDrain(services, beforeDrain, call);
    await refreshPinDates(services, call);
    return { tokens: describeTokens(services) };
  });
  serve('Admin', 'UnblockToken', async ({ token, reason }, permission) => {
    requireReason(reason);
    const { leafIndex } = await change(
      permission,
      { token: truncateForAudit(token), why: reason },
      () => services.unblockToken(token),
      {
        kind: 'token',
      },
    );
    return { log: position(leafIndex) };
  });
  serve('Admin', 'AcceptToken', async ({ token, serial, reason }, permission) => {
    requireReason(reason);
    const { leafIndex } = await change(
      permission,
      { token: truncateForAudit(token), serial: truncateForAudit(serial), why: reason },
      () => services.acceptToken(token, serial),
      { kind: 'token' },
    );
    return { log: position(leafIndex) };
  });
  serve('Admin', 'DrainToken', async ({ token, reason, stranded }, permission, call) => {
    requireReason(reason);
    await testBeforeDrain(services, token, call);
    const { value, leafIndex } = await change(
      permission,
      {
        token: truncateForAudit(token),
        why: reason,
        ...(stranded === 0 ? {} : { stranded }),
      },
      () => services.drainToken(token, () => requireStranded(services, token, stranded)),
      { kind: 'token', isRestrictive: true },
    );
    return { log: position(leafIndex), inFlight: value };
  });
  serve('Admin', 'UndrainToken', async ({ token, reason }, permission) => {
    requireReason(reason);
    const { leafIndex } = await change(
      permission,
      { token: truncateForAudit(token), why: reason },
      () => services.undrainToken(token),
      { kind: 'token' },
    );
    return { log: position(leafIndex) };
  });
}

/** Lets the answer show a change that has just ended. A slow query of the audit log delays it only briefly. */
async function refreshPinDates({ pinDates }: TokenServices, call: Call): Promise<void> {
  const late = Promise.withResolvers<void>();
  const timer = setTimeout(late.resolve, Math.min(PIN_DATES_WAIT_MS, call.answerBy - performance.now()));
  await Promise.race([pinDates?.refresh(), late.promise]).finally(() => clearTimeout(timer));
}

/** Gives up before the caller does, so that no drain takes effect after its call has failed. @throws Failure */
async function testBeforeDrain(services: LossSources, name: string, call: Call): Promise<void> {
  const token = services.keys.tokens.find((one) => one.name === name);
  if (token === undefined || token.state === 'draining') return;
  const late = Promise.withResolvers<never>();
  const text = `the keys of token ${name} are still being self-tested on the other tokens: try again`;
  const cancel = call.atAnswerTime(() => late.reject(new Failure('DEADLINE_EXCEEDED', text)));
  await Promise.race([testOtherReplicas([token], services), late.promise]).finally(cancel);
}

const MAX_LISTED_KEYS = 16;

/** @throws Failure CONFLICT unless `stranded` equals the number of keys that the drain would leave without a token */
function requireStranded(services: LossSources, name: string, stranded: number): void {
  const loss = [...tokenLossImpact(services)].find(([token]) => token.name === name)?.[1];
  // The token is already drained.
  if (loss === undefined) return;
  const { soleKeys } = loss;
  if (soleKeys.length === stranded) return;
  const rest = soleKeys.length - MAX_LISTED_KEYS;
  const listed = `${soleKeys.slice(0, MAX_LISTED_KEYS).join(', ')}${rest <= 0 ? '' : ` and ${rest} more`}`;
  throw new Failure(
    'CONFLICT',
    soleKeys.length === 0
      ? `every key on token ${name} is also served by another token: none is stranded`
      : `${soleKeys.length === 1 ? '1 key has' : `${soleKeys.length} keys have`} no other token in service: ${listed}; switch to versions on another token (${lastmile`keys prepare KEY --token OTHER --reason '…'`}, then activate the new version and deactivate the old one; data encrypted by an earlier version needs that version until it is re-encrypted), or ${lastmile`tokens drain ${name} --stranded ${soleKeys.length} --reason '…'`}`,
    { because: 'data-at-risk' },
  );
}

export function describeTokens(
  services: Pick<TokenServices, 'catalog' | 'keys' | 'freezes' | 'fitness' | 'tokenLoad' | 'pinDates'>,
) {
  const { keys, tokenLoad, pinDates } = services;
  const losses = tokenLossImpact(services);
  const pinAgeOf = (token: TokenKeys['tokens'][number]) => pinDates && describePinAge(pinDates.ageOf(token));
  return keys.tokens.map((token) => {
    const load = tokenLoad(token);
    const loss = losses.get(token);
    const report = keys.report(token);
    return {
      name: token.name,
      serial: token.info?.serial ?? '',
      label: token.info?.label ?? '',
      region: token.region ?? '',
      profile: token.settings?.profile ?? '',
      overrides: describeOverrides(token),
      model: token.info?.model ?? '',
      firmware: token.info?.firmware ?? '',
      state: token.state,
      advice: token.advice ?? '',
      software: reportedCustody(token) !== 'hardware',
      pinInCustody: token.isPinInCustody ?? false,
      ...pinAgeOf(token),
      custody: reportedCustody(token),
      mode: token.info?.mode ?? 'unknown',
      sessionsLimit: token.info?.sessions ?? 0,
      sessionsInUse: Math.min(token.inFlight, token.capacity),
      inFlight: token.inFlight,
      keys: report.proven,
      untestedKeys: keys.untested(token).length,
      passedSelfTests: keys.passedTests(token),
      unusableKeys: [...report.unusable].map(([key, why]) => `${key}: ${why}`),
      marks: load.marks.map(describeMark),
      restarts: token.restarts ?? 0,
      workerPid: token.worker?.pid ?? 0,
      serviceMicros: Math.round(load.serviceMs * 1000),
      circuit: load.circuit,
      errors: Object.fromEntries(load.errors),
      pinCountLow: token.info?.pinCountLow ?? false,
      pinFinalTry: token.info?.pinFinalTry ?? false,
      pinLocked: token.info?.pinLocked ?? false,
      knownSerial: token.knownSerial ?? '',
      stranger: token.unrecognisedSerial !== undefined,
      namesakes: token.info?.namesakes ?? [],
      soleKeys: loss?.soleKeys ?? [],
      keysLeftSlow: loss?.keysLeftSlow ?? [],
      capacityPercent: Math.round(100 * (loss?.capacity ?? 0)),
    };
  });
}
