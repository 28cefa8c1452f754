/** Describes the states of a PIN change that `status` reports. */

import type { TokenConfig, TokenProblem } from '../../../../hsm-adapters/adapter.ts';
import { pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import { lastmileLine } from '../../../base/command-hint.ts';
import type { AlarmId } from '../../../common/alarms/kinds/table.ts';
import type { PinRow } from '../../../state/tables/pin-rows.ts';
import { type ActivePins, AWAIT_PIN_CHANGE, hasChanged, releaseSteps } from './active-pins.ts';

export interface PinProblem extends TokenProblem {
  readonly id: AlarmId;
}

const FAILURES = 'docs/reference/token-maintenance.md#failures-during-a-pin-change';

/** Describes the step that the token's stored plan has reached, unless nothing remains to be done. */
export function planProblem(pins: ActivePins, config: TokenConfig): PinProblem | undefined {
  const row = pins.rowOf(config);
  if (row.step === 'changing') {
    const summary = 'its PIN is being changed, and its logins are held';
    return { id: 'pin-changing', summary, remedy: AWAIT_PIN_CHANGE, text: summary };
  }
  if (row.step === 'waiting') return waitingProblem(config.name, row);
  const blocker = pins.loginProblem(config);
  if (blocker !== undefined) {
    return { id: row.isHeld ? 'pin-logins-held' : 'pin-source-unusable', ...blocker };
  }
  if (!hasChanged(row) || row.old !== pinName(config.pin)) return undefined;
  const summary = `its PIN is now the one in ${row.next}`;
  const note = 'set `pin` to that source in lastmile.yaml, and remove `next_pin`';
  return {
    id: 'pin-setting-outdated',
    summary,
    remedy: [{ setting: `tokens[${config.name}].pin`, note }, { command: lastmileLine`config reload` }],
    text: `${summary}: ${note}`,
  };
}

function waitingProblem(name: string, { serial }: PinRow): PinProblem {
  const summary = 'the change of its PIN waits';
  const hold = lastmileLine`tokens hold ${serial} --reason '…'`;
  const change = lastmileLine`tokens change-pin ${name} --others-hold --reason '…'`;
  return {
    id: 'pin-change-waiting',
    summary,
    remedy: [
      { command: hold, when: 'other brokers have this PIN', note: 'run this at each of them' },
      { command: change, when: 'every other broker that has this PIN holds its logins' },
    ],
    text: `${summary}: run \`${hold}\` at every other broker that has this PIN, then \`${change}\` here`,
  };
}

export function stuckProblem(serial: string, why: string): PinProblem {
  const summary = `the change of its PIN is not finished: ${why}`;
  return {
    id: 'pin-change-stuck',
    summary,
    remedy: [
      { page: FAILURES, note: 'correct the cause, after which the broker retries' },
      ...releaseSteps(serial),
    ],
    text: summary,
  };
}

export function failedProblem(name: string, why: string): PinProblem {
  const summary = `its PIN was not changed: ${why}`;
  return {
    id: 'pin-change-failed',
    summary,
    remedy: [
      { page: FAILURES },
      { command: lastmileLine`tokens change-pin ${name} --reason '…'`, when: 'the cause is corrected' },
      { command: lastmileLine`tokens unblock ${name} --reason '…'`, when: 'the token is to keep its PIN' },
    ],
    text: summary,
  };
}
