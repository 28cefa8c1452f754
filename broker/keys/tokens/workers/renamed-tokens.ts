/** Stops a renamed device from escaping a drain or freeze, both of which apply to its name in lastmile.yaml. */

import type { TokenAdapter, TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import { lastmile } from '../../../common/command-hint.ts';
import type { StateStore } from '../../../state/sqlite/database.ts';
import { FreezeRows } from '../../../state/tables/freeze-rows.ts';
import { PinRows } from '../../../state/tables/pin-rows.ts';
import { KnownTokenRows, TokenRows } from '../../../state/tables/token-rows.ts';
import { releaseHint } from './active-pins.ts';

/** Returns why the device must not be sent a PIN under the name in `config`, or undefined if it may. */
export function restrictedUnderOtherName(
  store: StateStore,
  configured: readonly TokenAdapter[],
  config: TokenConfig,
  serial: string,
): string | undefined {
  const known = new KnownTokenRows(store);
  const names = known.namesOf(serial);
  const isNewHere = !names.includes(config.name);
  for (const other of names.filter((name) => name !== config.name)) {
    const isConfigured = configured.some(({ name }) => name === other);
    // The restriction may target a device that has since replaced this one under that name.
    if (!isNewHere && (isConfigured || known.devices(other).length > 1)) continue;
    const says = (what: string, lift: string): string =>
      `the device with serial ${serial} is ${what} under the name ${other}, and was not logged into: ${
        isConfigured
          ? `${lift}; then ${lastmile`tokens unblock ${config.name} --reason '…'`}`
          : `call it ${other} again in lastmile.yaml; ${lift}; rename it after that`
      }`;
    if (new FreezeRows(store).all().some(({ kind, subject }) => kind === 'token' && subject === other))
      return says('frozen', `${lastmile`unfreeze token ${other} --reason '…'`} lifts the freeze`);
    if (new TokenRows(store).drains().has(other))
      return says('drained', `${lastmile`tokens undrain ${other} --reason '…'`} ends the drain`);
    // A hold applies by serial, but `tokens release` cannot find a token whose label has never resolved to that serial.
    const row = new PinRows(store).all().find((one) => one.serial === serial);
    if (isNewHere && config.label !== undefined && (row?.isHeld === true || row?.step === 'changing'))
      return says('held', releaseHint(serial));
  }
  return undefined;
}
