/** Stops a renamed device from escaping a drain or freeze, both of which apply to its name in lastmile.yaml. */

import type { TokenAdapter, TokenConfig, TokenProblem } from '../../../../hsm-adapters/adapter.ts';
import { lastmileLine } from '../../../base/command-hint.ts';
import type { Remedy } from '../../../base/remedy.ts';
import type { StateStore } from '../../../state/sqlite/database.ts';
import { FreezeRows } from '../../../state/tables/freeze-rows.ts';
import { PinRows } from '../../../state/tables/pin-rows.ts';
import { KnownTokenRows, TokenRows } from '../../../state/tables/token-rows.ts';
import { releaseHint, releaseSteps } from './active-pins.ts';

/** Returns why the device must not be sent a PIN under the name in `config`, or undefined if it may. */
export function restrictedUnderOtherName(
  store: StateStore,
  configured: readonly TokenAdapter[],
  config: TokenConfig,
  serial: string,
): TokenProblem | undefined {
  const known = new KnownTokenRows(store);
  const names = known.namesOf(serial);
  const isNewHere = !names.includes(config.name);
  for (const other of names.filter((name) => name !== config.name)) {
    const isConfigured = configured.some(({ name }) => name === other);
    // The restriction may target a device that has since replaced this one under that name.
    if (!isNewHere && (isConfigured || known.devices(other).length > 1)) continue;
    const restriction =
      restrictionOn(store, other) ?? (isNewHere ? holdOn(store, config, serial) : undefined);
    if (restriction === undefined) continue;
    const summary = `the device with serial ${serial} is ${restriction.state} under the name ${other}, and was not logged into`;
    const { lift, remedy } = restriction;
    if (isConfigured) {
      const command = lastmileLine`tokens unblock ${config.name} --reason '…'`;
      return { summary, remedy: [...remedy, { command }], text: `${summary}: ${lift}; then \`${command}\`` };
    }
    const note = `call it ${other} again in lastmile.yaml`;
    return {
      summary,
      remedy: [
        { setting: `tokens[${config.name}].name`, note },
        { command: lastmileLine`config reload` },
        ...remedy,
        { setting: `tokens[${other}].name`, note: 'rename it after that' },
      ],
      text: `${summary}: ${note}; ${lift}; rename it after that`,
    };
  }
  return undefined;
}

interface Restriction {
  readonly state: 'frozen' | 'drained' | 'held';
  readonly remedy: Remedy;
  /** The remedy as a clause. */
  readonly lift: string;
}

function restrictionOn(store: StateStore, name: string): Restriction | undefined {
  const when = 'the device may serve again';
  if (new FreezeRows(store).all().some(({ kind, subject }) => kind === 'token' && subject === name)) {
    const command = lastmileLine`unfreeze token ${name} --reason '…'`;
    return { state: 'frozen', remedy: [{ command, when }], lift: `\`${command}\` lifts the freeze` };
  }
  if (!new TokenRows(store).drains().has(name)) return undefined;
  const command = lastmileLine`tokens undrain ${name} --reason '…'`;
  return { state: 'drained', remedy: [{ command, when }], lift: `\`${command}\` ends the drain` };
}

/** A hold applies by serial, but `tokens release` cannot find a token whose label has never resolved to that serial. */
function holdOn(store: StateStore, { label }: TokenConfig, serial: string): Restriction | undefined {
  if (label === undefined) return undefined;
  const row = new PinRows(store).all().find((one) => one.serial === serial);
  if (row?.isHeld !== true && row?.step !== 'changing') return undefined;
  return { state: 'held', remedy: releaseSteps(serial), lift: releaseHint(serial) };
}
