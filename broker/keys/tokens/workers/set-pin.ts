/** Calls C_SetPIN in a dedicated worker, and determines the outcome of an interrupted call. */

import { setTimeout as sleep } from 'node:timers/promises';
import { AdapterError, type TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import { profileOf } from '../../../../hsm-adapters/profiles/token-profile.ts';
import { FIRST_LOGIN_PAUSE_MS } from '../../../../hsm-adapters/supervisor/login-backoff.ts';
import type { LoginLedger } from '../../../../hsm-adapters/supervisor/login-ledger.ts';
import { readReceipt } from '../../../../hsm-adapters/supervisor/pin-receipt.ts';
import { pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import type { PinChanger } from '../../../../hsm-adapters/supervisor/token-supervisor.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { PinRow } from '../../../state/tables/pin-rows.ts';
import { isLoggedIn } from '../../token-keys.ts';
import { nextPinRewriteProblem, releaseHint } from './active-pins.ts';
import { type LoginCheck, type SwappingToken, waitUntilStarted } from './swapping-token.ts';

export interface PinTools {
  /** Starts a worker that logs in despite any hold. Given a receipt, it can change the PIN to `config.nextPin`. */
  readonly start: (config: TokenConfig, loginCheck: LoginCheck, receipt?: string) => PinChanger;
  readonly ledger: (name: string) => Pick<LoginLedger, 'lookup' | 'clear'>;
}

/**
 * Safe to retry after any interruption. Logins must be held, with none in progress. Returns why the PIN was not
 * changed, or undefined if it was. @throws Error if the outcome is not known yet
 */
export async function setPin(
  token: SwappingToken,
  row: PinRow,
  receipt: string,
  tools: PinTools,
): Promise<string | undefined> {
  const { config } = token.current;
  const { serial, old, next } = row;
  const ledger = tools.ledger(token.name);
  const sameDevice: LoginCheck = (found) =>
    found.serial === serial ? undefined : `the device has serial ${found.serial} now`;
  let outcome = await readReceipt(receipt);
  if (outcome === 'changed') return undefined;
  if (pinName(config.pin) !== old || pinName(config.nextPin) !== next)
    throw new Error(
      `lastmile.yaml has to name ${old} as \`pin\` and ${next} as \`next_pin\` until it is done`,
    );
  let why = outcome === 'refused' ? 'the token refused the next PIN' : 'C_SetPIN was interrupted';
  if (outcome === 'unsent') {
    const sameModule: LoginCheck = ({ moduleSha256 }) =>
      !isLoggedIn(token) || moduleSha256 === token.info!.moduleSha256
        ? undefined
        : `the module file has changed: first ${lastmile`tokens swap-module ${token.name} --reason '…'`}`;
    const changer = tools.start(config, (found) => sameDevice(found) ?? sameModule(found), receipt);
    try {
      await waitUntilStarted(changer);
      if (!isLoggedIn(changer)) {
        const advice = changer.advice ?? 'its worker was stopped';
        const last = await ledger.lookup(serial, old);
        if (last === 'unfinished') throw new Error(advice);
        return last === 'rejected'
          ? `${advice}; if it was changed elsewhere, ${releaseHint(serial)}`
          : advice;
      }
      // An earlier rejection of `next_pin` no longer applies.
      await ledger.clear(serial);
      // Even a drained worker signs the audit log, and this kind would send the old PIN. Its next login is on hold.
      if (profileOf(token)?.loginPerSession) {
        await token.current.adapter.reconnect();
        await waitUntilStarted(token);
      }
      await changer.changePin();
      return undefined;
    } catch (error) {
      if (!(error instanceof AdapterError)) throw error;
      why = error.message;
    } finally {
      await changer.close();
    }
    outcome = await readReceipt(receipt);
  }
  if (outcome !== 'begun') return outcome === 'changed' ? undefined : why;
  // Only a login reveals which PIN the token has. The ledger limits a wrong guess to one PIN retry, across restarts.
  const withNext = await tryLogin(
    tools.start(
      { ...config, pin: config.nextPin! },
      (found) =>
        sameDevice(found) ??
        nextPinRewriteProblem(row, config) ??
        (found.pinFinalTry ? 'one more wrong PIN would lock it' : undefined),
    ),
  );
  if (withNext.isAccepted) return undefined;
  if (await hasOldPin(token, row, tools, sameDevice)) return `${why}; finding that out took one wrong login`;
  throw new Error(
    `${why}, and which PIN the token has is not known: ${withNext.advice}; ${releaseHint(serial)}`,
  );
}

/** Call after the next PIN has failed. False if that may have had another cause. */
async function hasOldPin(
  token: SwappingToken,
  { serial, next }: PinRow,
  tools: PinTools,
  sameDevice: LoginCheck,
): Promise<boolean> {
  if ((await tools.ledger(token.name).lookup(serial, next)) === 'rejected') return true;
  // On a device that never locks, a refused login proves nothing, and a second guess costs nothing.
  if (profileOf(token)?.login.modelWithoutLockout === undefined) return false;
  await sleep(FIRST_LOGIN_PAUSE_MS);
  return (await tryLogin(tools.start(token.current.config, sameDevice))).isAccepted;
}

async function tryLogin(probe: PinChanger): Promise<{ isAccepted: boolean; advice: string | undefined }> {
  await waitUntilStarted(probe);
  const result = { isAccepted: isLoggedIn(probe), advice: probe.advice };
  await probe.close();
  return result;
}
