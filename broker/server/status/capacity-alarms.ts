/** Raises the alarms about full gateways, and about a broker or host without file descriptors. */

import { describeShortage } from '../../api/gateway/parent/capacity-watch.ts';
import type { ListenerProcessStatus } from '../../api/gateway/parent/listener-process.ts';
import type { Capacity } from '../../api/gateway/protocol.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';
import { type DescriptorShortage, describeOwnShortage } from './descriptor-watch.ts';

const RUNBOOK = 'docs/runbooks/connections-dropped.md';

/** None is an outage: open connections are still served, and a failing /readyz would make a load balancer end them. */
export function fullGatewayAlarms(
  gateways: readonly Pick<ListenerProcessStatus, 'name' | 'pid' | 'shortage'>[],
): Alarm[] {
  return gateways.flatMap(({ name, pid, shortage }) => {
    if (shortage === undefined) return [];
    const summary = `${name} ${describeShortage(shortage)}`;
    return alarm('gateways-down', { about: [name], summary, remedy: remedyFor(shortage.of, pid) });
  });
}

export function ownDescriptorAlarms(shortage: DescriptorShortage | undefined): Alarm[] {
  if (shortage === undefined) return [];
  const raiseHostLimit = { page: `${RUNBOOK}#the-hosts-limit`, note: 'raise fs.file-max' } as const;
  return [
    alarm('gateways-down', {
      about: ['broker'],
      place: SUSPECTS.noDescriptors.name,
      summary: `${describeOwnShortage(shortage)}, so the broker cannot open files or restart its processes`,
      remedy: shortage.of === 'host' ? [raiseHostLimit] : remedyFor('descriptors', process.pid),
    }),
  ];
}

function remedyFor(capacity: Capacity, pid: number | undefined): Remedy {
  if (capacity === 'descriptors') {
    const note = `raise the limit of open files${pid === undefined ? '' : ` of process ${pid}`}`;
    return [{ page: `${RUNBOOK}#file-descriptors`, note }];
  }
  return [
    { setting: `limits.${capacity}`, note: 'raise it' },
    { command: lastmileLine`config reload` },
    {
      page: `${RUNBOOK}#connection-limits`,
      when: 'it fills up again',
      note: 'find the client that leaks connections',
    },
  ];
}
