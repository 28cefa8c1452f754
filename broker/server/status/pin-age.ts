/** Warns of a PIN that has no recorded change within `pin_max_age`. */

import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import { hasSharedLogin } from '../../../hsm-adapters/profiles/token-profile.ts';
import { isInCustody } from '../../../hsm-adapters/supervisor/pin-custody.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { ScheduleClock } from '../../common/schedule-clock.ts';
import type { PinAge } from '../../keys/tokens/pin-age/pin-dates.ts';

const DAY_MS = 86_400_000;

interface Circumstances {
  readonly clock: Pick<ScheduleClock, 'uncertaintyMs'>;
  readonly maxAgeMs: number;
  readonly isClustered: boolean;
}

export function pinAgeAlarms(token: TokenConfig, { state, date }: PinAge, at: Circumstances): Alarm[] {
  if (date === undefined || state === 'young') return [];
  // The present time may be the wrong one, and the clock has its own alarm.
  if (state === 'future' && at.clock.uncertaintyMs() > DAY_MS) return [];
  const { name } = token;
  const day = new Date(date.since).toISOString().slice(0, 10);
  const summary =
    state === 'future'
      ? `the PIN of token ${name} is dated ${day}, in the future, so its age is unknown`
      : `the PIN of token ${name} is older than ${Math.floor(at.maxAgeMs / DAY_MS)} days: no recorded change since ${day}`;
  const remedy: Remedy = [
    changeStep(token, at.isClustered),
    {
      command: lastmileLine`tokens declare-pin-change ${name} --reason '…'`,
      when: "you changed it today with the vendor's tools",
    },
    { page: 'docs/guides/pin-age.md#declare-a-change', note: 'declare an earlier change with its date' },
  ];
  return [alarm('pin-old', { about: [name], summary, remedy })];
}

function changeStep(token: TokenConfig, isClustered: boolean): Step {
  const note = 'change the PIN';
  if (hasSharedLogin(token)) {
    return { page: 'docs/reference/special-tokens.md#tokens-with-a-shared-login', note };
  }
  if (isInCustody(token.pin)) return { page: 'docs/guides/pin-custody.md#change-the-pin', note };
  if (isClustered) return { page: 'docs/guides/cluster.md#change-a-tokens-pin', note };
  if (token.pin.kind !== 'file') return { page: 'docs/guides/maintain-tokens.md#change-a-pin', note };
  return {
    command: lastmileLine`tokens change-pin ${token.name} --new-pin-file FILE --reason '…'`,
    when: "you are on the broker's host, and keep your own copy of the new PIN",
  };
}
