/** Raises the alarms about a token's own state: whether it serves, and what kind of device it is. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { reportedCustody } from '../../../hsm-adapters/profiles/software-modules.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';
import type { AlarmId } from '../../common/alarms/kinds/table.ts';
import { listed } from './listed.ts';

const BLOCKS = {
  login: 'token-login-blocked',
  finding: 'token-quarantined',
  requirement: 'token-login-withheld',
  stranger: 'token-unrecognised',
} as const;

const LONG_DRAIN_MS = 30 * 60_000;

interface Cause {
  readonly id: AlarmId;
  readonly why: string | undefined;
  readonly remedy: Remedy;
}

/**
 * @param shortVersions the ids of the versions that lack a replica because of the state
 * @param missedSince the time of the token's drain, if a version still needs the token
 */
export function tokenStateAlarms(
  token: TokenAdapter,
  shortVersions: readonly string[],
  missedSince?: number,
): Alarm[] {
  const { name, state } = token;
  if (state === 'ready') return [];
  const { id, why, remedy } = causeOf(token, missedSince);
  const short =
    shortVersions.length === 0 ? '' : `; keys that are missing a replica: ${listed(shortVersions)}`;
  const summary = `token ${name} is ${state}${why === undefined ? '' : `: ${why}`}${short}`;
  const follows = token.problem?.awaitsCluster && [SUSPECTS.database];
  return [alarm(id, { about: [name], summary, remedy, follows })];
}

function causeOf(
  { name, state, problem, blockedBy = 'login' }: TokenAdapter,
  missedSince: number | undefined,
): Cause {
  const page = 'docs/runbooks/hsm-down.md#steps';
  if (state === 'draining') {
    const command = lastmileLine`tokens undrain ${name} --reason '…'`;
    const undrain = { command, when: 'the token may serve again' };
    const why = 'taken out of service by an operator';
    const isLong = missedSince !== undefined && Date.now() - missedSince >= LONG_DRAIN_MS;
    if (!isLong) return { id: 'token-drained', why, remedy: [undrain] };
    const retire = {
      page: 'docs/guides/replace-an-hsm.md#retire-the-old-token',
      when: 'it is being replaced',
    } as const;
    return { id: 'token-drained-long', why, remedy: [undrain, retire] };
  }
  if (state === 'degraded') {
    return {
      id: 'token-degraded',
      why: 'operations recently failed on this token',
      remedy: [{ page, note: 'find the error in the operational log, and fix its cause' }],
    };
  }
  const why = problem?.summary;
  const remedy = problem?.remedy ?? [{ page }];
  if (state === 'blocked') return { id: BLOCKS[blockedBy], why, remedy };
  // During an outage, a token alternates between `starting` and `down`. Two IDs would keep resetting the alert's timer.
  return { id: state === 'sealed' ? 'token-sealed' : 'token-down', why, remedy };
}

export function sharedLabelAlarms({ name, info }: TokenAdapter): Alarm[] {
  return (info?.namesakes ?? []).map((serial) =>
    alarm('token-label-shared', {
      about: [name],
      summary: `another token has the label of token ${name}, with serial ${serial}: it is not used`,
      remedy: [
        {
          setting: `tokens[${name}].serial`,
          note: `set it to ${info?.serial}, and remove \`label\``,
          when: 'the other token is meant to stay',
        },
        { command: lastmileLine`config reload`, when: 'you have changed the setting' },
        {
          command: lastmileLine`tokens swap-module ${name} --reason '…'`,
          when: 'you have removed or relabelled the other token instead',
        },
      ],
    }),
  );
}

const NOT_HARDWARE = [
  ['software', 'software token'],
  ['unknown', 'cannot determine whether the keys are in hardware'],
] as const;

/** Each token has its own record, so that an operator can accept the risk for one token. */
export function notHardwareAlarms(tokens: readonly TokenAdapter[]): Alarm[] {
  return NOT_HARDWARE.flatMap(([custody, opening]) => {
    const names = tokens
      .filter((token) => token.info !== undefined && reportedCustody(token) === custody)
      .map(({ name }) => name);
    return names.map((name) =>
      alarm('token-not-hardware', {
        about: [name],
        summary: `${opening}: ${name}`,
        remedy: hardwareRemedy(name, custody),
      }),
    );
  });
}

function hardwareRemedy(name: string, custody: 'software' | 'unknown'): Remedy {
  const replace = {
    page: 'docs/guides/replace-an-hsm.md',
    note: `move the keys to an HSM, and retire token ${name}`,
  } as const;
  if (custody === 'software') return [replace];
  return [
    {
      setting: `tokens[${name}].profile`,
      note: "select the vendor's HSM profile",
      when: 'the device has one that the token does not use',
    },
    { ...replace, when: 'the device is not an HSM' },
  ];
}
