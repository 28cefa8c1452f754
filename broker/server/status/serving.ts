/** Decides whether the broker can serve key use, for `status`, health checks, metrics and readiness alike. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';

export const SHUTTING_DOWN = 'the broker is shutting down';
const NO_USABLE_KEY = "no token can use any of the workloads' keys";
const REPAIR_TOKEN: Step = { page: 'docs/runbooks/hsm-down.md', note: 'return a token to service' };
const MAX_COMMANDS = 4;

type Token = Pick<TokenAdapter, 'name' | 'state'>;

/** A reason why keys cannot be used. */
export interface Outage {
  readonly reason: string;
  /** A critical alarm, so that a broker that does not serve is never healthy. */
  readonly alarm: Alarm | 'raised by its source';
}

export interface ServingSources {
  readonly isClosing: boolean;
  readonly auditFailure: string | undefined;
  /** A message for each mandatory sink that is too far behind. */
  readonly overdueSinks?: readonly string[];
  /** In a cluster, the message to report if the local replica is older than `cluster.grace`. */
  readonly staleView?: string | undefined;
  /** The reasons why no workload can connect. */
  readonly unreachable?: readonly Outage[];
  readonly tokens: readonly Token[];
  readonly isTokenFrozen: (name: string) => boolean;
  /** True if workloads have keys, and no token can use any of them. */
  readonly hasNoUsableKey?: boolean;
}

/** Returns the reasons why keys cannot be used, as messages for operators. Empty while the broker serves. */
export function notServingReasons(sources: ServingSources): readonly string[] {
  return outages(sources).map(({ reason }) => reason);
}

export function notServingAlarms(sources: ServingSources): Alarm[] {
  return outages(sources)
    .map((outage) => outage.alarm)
    .filter((one) => one !== 'raised by its source');
}

function outages(sources: ServingSources): Outage[] {
  const { isClosing, unreachable = [], auditFailure, overdueSinks = [], staleView } = sources;
  // The audit log, the sinks and the cluster know their own causes and remedies.
  const others: string[] = [];
  if (auditFailure !== undefined) others.push(`the log cannot be written: ${auditFailure}`);
  others.push(...overdueSinks);
  if (staleView !== undefined) others.push(staleView);
  return [
    ...(isClosing ? [shutdown()] : unreachable),
    ...others.map((reason): Outage => ({ reason, alarm: 'raised by its source' })),
    ...tokenOutages(sources),
  ];
}

function shutdown(): Outage {
  const remedy = [
    { page: 'docs/runbooks/alerts.md#restart-the-broker', note: 'start it again after it has exited' },
  ] as const;
  return {
    reason: SHUTTING_DOWN,
    alarm: alarm('broker-stopping', { summary: SHUTTING_DOWN, remedy }),
  };
}

function tokenOutages({ tokens, isTokenFrozen, hasNoUsableKey = false }: ServingSources): Outage[] {
  if (tokens.some((token) => isUp(token) && !isTokenFrozen(token.name))) {
    // Unauthenticated health checks see the reason, so it names no key.
    return hasNoUsableKey ? [{ reason: NO_USABLE_KEY, alarm: 'raised by its source' }] : [];
  }
  const states = tokens.map((token) => `${token.name} is ${isUp(token) ? 'frozen' : token.state}`);
  const reason = `no token serves: ${states.join(', ')}`;
  const steps = tokens.flatMap((token) => stepsBack(token, isTokenFrozen(token.name))).slice(0, MAX_COMMANDS);
  if (tokens.some((token) => !isUp(token) && token.state !== 'draining')) steps.unshift(REPAIR_TOKEN);
  const [first = REPAIR_TOKEN, ...rest] = steps;
  const about = tokens.map(({ name }) => name);
  return [
    {
      reason,
      alarm: alarm('no-token-serves', {
        about,
        summary: reason,
        remedy: [first, ...rest],
        follows: about.map(SUSPECTS.tokenOut),
      }),
    },
  ];
}

function isUp({ state }: Token): boolean {
  return state === 'ready' || state === 'degraded';
}

/** Returns the commands that undo what an operator did to the token. */
function stepsBack({ name, state }: Token, isFrozen: boolean): Step[] {
  const steps: Step[] = [];
  if (state === 'draining') {
    steps.push({
      command: lastmileLine`tokens undrain ${name} --reason '…'`,
      when: 'its maintenance is over',
    });
  }
  if (isFrozen) {
    steps.push({
      command: lastmileLine`unfreeze token ${name} --reason '…'`,
      when: 'the token is safe to use again',
    });
  }
  return steps;
}
