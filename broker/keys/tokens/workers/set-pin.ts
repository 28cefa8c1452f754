/** The step of a PIN change that happens at the token, in a worker of its own, and finding out what came of an interrupted one. */

import { AdapterError, type TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import type { LoginLedger } from '../../../../hsm-adapters/supervisor/ledger.ts';
import { readReceipt } from '../../../../hsm-adapters/supervisor/pin-receipt.ts';
import { pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import type { PinChanger } from '../../../../hsm-adapters/supervisor/token-supervisor.ts';
import { lastmile } from '../../../common/command-hint.ts';
import type { PinRow } from '../../../state/tables/pin-rows.ts';
import { isLoggedIn } from '../../token-keys.ts';
import { releaseAdvice, rewritten } from './pins-in-force.ts';
import { type LoginObjection, type SwappingToken, started } from './swapping-token.ts';

export interface PinTools {
  /** Starts a worker that no hold keeps from logging in with `config.pin`. With a receipt it can change that to `config.nextPin`. */
  readonly start: (config: TokenConfig, objection: LoginObjection, receipt?: string) => PinChanger;
  readonly ledger: (name: string) => Pick<LoginLedger, 'lookup' | 'clear'>;
}

/**
 * Safe to call again after any interruption. Logins are held, and none is under way.
 *
 * @returns undefined: the token has the next PIN; otherwise why it was not changed
 * @throws Error when that is not known yet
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
  const sameDevice: LoginObjection = (found) =>
    found.serial === serial ? undefined : `the device has serial ${found.serial} now`;
  let outcome = await readReceipt(receipt);
  if (outcome === 'changed') return undefined;
  if (pinName(config.pin) !== old || pinName(config.nextPin) !== next)
    throw new Error(
      `lastmile.yaml has to name ${old} as \`pin\` and ${next} as \`next_pin\` until it is done`,
    );
  let why = outcome === 'refused' ? 'the token refused the next PIN' : 'C_SetPIN was interrupted';
  if (outcome === 'unsent') {
    const sameModule: LoginObjection = ({ moduleSha256 }) =>
      !isLoggedIn(token) || moduleSha256 === token.info!.moduleSha256
        ? undefined
        : `the module file has changed: first ${lastmile`tokens swap-module ${token.name} --reason '…'`}`;
    const changer = tools.start(config, (found) => sameDevice(found) ?? sameModule(found), receipt);
    try {
      await started(changer);
      if (!isLoggedIn(changer)) {
        const advice = changer.advice ?? 'its worker was stopped';
        const last = await ledger.lookup(serial, old);
        if (last === 'unfinished') throw new Error(advice);
        return last === 'rejected'
          ? `${advice}; if it was changed elsewhere, ${releaseAdvice(serial)}`
          : advice;
      }
      // That the token once rejected what `next_pin` held says nothing from here on.
      await ledger.clear(serial);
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
  // Only a login can tell. The ledger sees to it that a wrong guess is made once, over restarts too.
  const probe = tools.start(
    { ...config, pin: config.nextPin! },
    (found) =>
      sameDevice(found) ??
      rewritten(row, config) ??
      (found.pinFinalTry ? 'one more wrong PIN would lock it' : undefined),
  );
  await started(probe);
  const [isAccepted, advice] = [isLoggedIn(probe), probe.advice];
  await probe.close();
  if (isAccepted) return undefined;
  if ((await ledger.lookup(serial, next)) === 'rejected')
    return `${why}; finding that out took one wrong login`;
  throw new Error(`${why}, and which PIN the token has is not known: ${advice}; ${releaseAdvice(serial)}`);
}
