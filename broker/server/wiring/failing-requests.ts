/** Connects the judge of failing requests to the tokens, the clocks and the alarms of the previous broker. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { pausedMs } from '../../../hsm-adapters/processes/pauses.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { KeyOperation } from '../../keys/key-self-test.ts';
import { FailingRequests, ROUND_MS } from '../status/refused-workloads/failing-requests.ts';
import { outageAlarm } from '../status/refused-workloads/outage-alarm.ts';
import type { BrokerComponents } from './parts.ts';

const CARRIED = 'overload';

type Sources = Pick<BrokerComponents, 'keys' | 'freezes' | 'carried'>;

export function watchFailingRequests(
  { keys, freezes, carried }: Sources,
  hasAccess: (spiffeId: string) => boolean,
  opened: AsyncDisposableStack,
): FailingRequests {
  const isFrozen = (operation: KeyOperation | undefined): boolean => {
    const holders = holdersOf(operation, keys);
    return holders.length > 0 && holders.every(({ name }) => freezes.isFrozen('token', name));
  };
  const wasOverloaded = carried.earlierOf(CARRIED).length > 0;
  const now = (): number => performance.now();
  const judge = new FailingRequests({ now, pausedMs, hasAccess, isFrozen, wasOverloaded });
  opened.adopt(setInterval(() => judge.endRound(), ROUND_MS).unref(), clearInterval);
  return judge;
}

export function failingRequestAlarms({ failingRequests, keys, carried }: BrokerComponents): Alarm[] {
  const { outage } = failingRequests;
  const tokens = holdersOf(outage?.operation, keys).map(({ name }) => name);
  const found = outage === undefined ? [] : [outageAlarm(outage, tokens)];
  // The next broker does not show the stored alarm. It raises its own if the overload goes on.
  carried.whileOpen(
    CARRIED,
    outage?.failing === 'overload' ? found : [],
    () => failingRequests.presumesSlowness,
  );
  return found;
}

function holdersOf(operation: KeyOperation | undefined, keys: Sources['keys']): readonly TokenAdapter[] {
  return (
    operation?.version.objects.flatMap(({ tokenSerial }) => keys.tokenOf(tokenSerial) ?? []) ?? keys.tokens
  );
}
