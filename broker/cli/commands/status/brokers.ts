/** Formats the cluster section of `lastmile status`, and the table of brokers for `--all`. */

import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { alarmsIn, healthText, neededText } from '../../../evidence/shared/alarms.ts';
import type { BrokerStatus__Output } from '../../../proto/gen/lastmile/v1/BrokerStatus.ts';
import type { GetStatusResponse__Output as Status } from '../../../proto/gen/lastmile/v1/GetStatusResponse.ts';
import type { Answer } from '../../runner/answer.ts';
import { fields, table } from '../../shared/output.ts';
import { alarmsText } from './alarms.ts';

const DURABILITY: Readonly<Record<string, string>> = {
  '': 'unreachable',
  single: 'without a standby',
  synchronous: 'with a synchronous standby',
  asynchronous: 'counts as asynchronous',
  'standby-away': 'waiting for its standby',
};

const seconds = (milliseconds: number): string => `${(milliseconds / 1000).toFixed(1)} s`;
const isServing = ({ state }: BrokerStatus__Output): boolean => state === 'serving';

function viewAge(broker: BrokerStatus__Output): string {
  return Object.hasOwn(broker, 'viewAgeMs') ? seconds(Number(broker.viewAgeMs)) : 'unknown';
}

export function clusterText({ brokers, durability }: Status): readonly string[] {
  const [own] = brokers;
  if (own === undefined) return [];
  return [
    `${brokers.filter(isServing).length} of ${brokers.length} brokers are known to be serving`,
    `local replica: version ${own.viewVersion}, age ${viewAge(own)}`,
    `database: ${DURABILITY[durability] ?? durability}${own.obstacle === '' ? '' : ', as last seen'}`,
  ];
}

export function allBrokersAnswer(status: Status): Answer {
  const { brokers, durability } = status;
  const alarms = alarmsIn(status);
  // Programs expect only these texts under `warnings`. `alarms` and the text output have every alarm.
  const warnings = status.warnings.filter((warning) => warning.startsWith('cluster: '));
  return {
    text: () => allText(status),
    json: { warnings, alarms, durability, brokers },
    verdict() {
      const others = brokers.filter((broker) => !isServing(broker));
      if (others.length === 0) return;
      throw new CliError(EXIT.failed, others.map(({ origin, state }) => `${origin} is ${state}`).join(', '));
    },
  };
}

/** Heartbeats carry the state of the other members, but not their alarms. */
function verdictOf(status: Status): string {
  const { length } = status.brokers.filter((broker) => !isServing(broker));
  if (length === 0) return `${healthText(status)} at this broker`;
  return `Not known to be serving: ${length} of ${status.brokers.length} brokers; ${neededText(alarmsIn(status))} at this broker`;
}

function allText(status: Status): string {
  const rows = status.brokers.map((broker, index) => {
    const { origin, state, silentMs, viewVersion, clockAheadMs, unsent, version, policyHash } = broker;
    if (state === 'never-heard') return [origin, state];
    return [
      origin,
      state,
      index === 0 ? 'this broker' : `${seconds(silentMs)} ago`,
      viewVersion,
      state === 'silent' || state === 'stopped' ? 'unknown' : viewAge(broker),
      `${clockAheadMs <= -50 ? '-' : '+'}${seconds(Math.abs(clockAheadMs))}`,
      unsent,
      version,
      policyHash.slice(0, 'sha256:'.length + 12),
    ];
  });
  const reasons = status.brokers.flatMap(({ origin, state, notServing }) =>
    state === 'not-serving' ? notServing.map((why) => `${origin}: ${why}`) : [],
  );
  return [
    alarmsText(verdictOf(status), status),
    fields([
      ['cluster', clusterText(status)],
      ['not serving', reasons],
    ]),
    table(
      ['BROKER', 'STATE', 'LAST SEEN', 'REPLICA', 'REPLICA AGE', 'CLOCK', 'PENDING', 'VERSION', 'POLICY'],
      rows,
    ),
  ]
    .filter((section) => section !== '')
    .join('\n');
}
