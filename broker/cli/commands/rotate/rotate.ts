/** Defines `lastmile rotate`, which rotates all keys that match a set of selectors under one persistent plan. */

import { type Command, InvalidArgumentError } from 'commander';
import { parseDuration } from '../../../../policy/names/duration.ts';
import { parseInstant } from '../../../../policy/names/instant.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { parseTime } from '../../../common/parse-time.ts';
import type { RotationPlan__Output } from '../../../proto/gen/lastmile/v1/RotationPlan.ts';
import { positiveInteger } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { ROTATION_OPTIONS, rotationSettings } from '../keys/rotation-options.ts';
import { forecastOmissions, forecastText, planLine, planOmissions, planText } from './plan-text.ts';

const ALL = { '--all': 'list every key instead of truncating long lists' } as const;

const PLAN_OPTIONS = {
  ...ROTATION_OPTIONS,
  '--at-most <keys>': {
    help: 'maximum number of keys in their overlap period at once (default: unlimited)',
    parse: positiveInteger,
  },
  '--deadline <time>': {
    help: 'deadline as RFC 3339 or a duration from now; status and webhooks warn if the plan will miss it',
    parse: deadline,
  },
  '--with-unknown': 'include keys for which a match cannot be determined',
  '--again': 'include keys that a plan with the same selectors has already rotated',
  ...ALL,
} as const;

const SELECTOR_ARGUMENTS = { '<selector...>': 'key selectors, described below' } as const;

const SELECTORS = `Selectors (quote them for the shell). A key must match one of the names, and its active version must match all other selectors:
  payments/*                   key name or pattern; ** matches every key
  algorithm=RS256
  token=b                      has a replica on this token
  age>365d                     or made-before=2026-12-01T00:00:00Z
  born-on:firmware<7.8.4       created on a matching token, according to the audit log; also module=sha256:HEX and serial=SERIAL
  used-on:firmware<7.8.4       used on a matching token`;
const PLAN_ARGUMENT_HELP = 'plan IDs, or the selectors that a plan was started with';

const CHANGES = {
  pause: ['PauseRotationPlan', 'Pause all rotations in a plan until `resume`.'],
  resume: ['ResumeRotationPlan', 'Resume a paused plan.'],
  cancel: [
    'CancelRotationPlan',
    'Cancel a plan. Keys that are already rotated stay rotated, and no more keys are rotated.',
  ],
} as const;

export function addRotate(program: Command, context: CliContext): void {
  const rotate = program
    .command('rotate')
    .description('Rotate many keys under one persistent plan. For operators.');
  const command = commandsOf(rotate, context);

  command('plan', {
    description:
      'Preview a rotation plan without changing anything. Shows the selected keys, their order, the estimated duration and any manual steps.',
    arguments: SELECTOR_ARGUMENTS,
    options: PLAN_OPTIONS,
    examples: [
      "lastmile rotate plan 'born-on:firmware<7.8.4'",
      "lastmile rotate plan 'payments/*' 'age>365d'",
    ],
    notes: SELECTORS,
    connection: CONTROL,
    run: (client, { args, flags }) =>
      client.admin('PlanRotations', { settings: settingsOf(args.selector, flags) }),
    json: ({ forecast }) => forecast,
    text: ({ forecast }, { flags }) => forecastText(forecast, flags),
    omissions: ({ forecast }, { flags }) => forecastOmissions(forecast, flags, '--all lists them'),
  });

  command('start', {
    description:
      'Start a rotation plan. It runs in the background and survives restarts. A failure for one key does not stop the others.',
    arguments: SELECTOR_ARGUMENTS,
    options: { ...PLAN_OPTIONS, ...REASON },
    examples: [
      "lastmile rotate start token=b --overlap 1h --at-most 50 --deadline 8h --reason 'vendor advisory'",
    ],
    notes: SELECTORS,
    connection: CONTROL,
    run: (client, { args, flags }) =>
      client.admin('StartRotationPlan', { settings: settingsOf(args.selector, flags), reason: flags.reason }),
    text: ({ plan, forecast }, { flags }) =>
      `${forecastText(forecast, flags)}\nplan ${plan} has started: ${lastmile`rotate status ${plan}`}\n`,
    omissions: ({ plan, forecast }, { flags }) =>
      forecastOmissions(forecast, flags, `${lastmile`rotate status ${plan} --all`} lists the plan's keys`),
    verdict({ notBegun }) {
      if (notBegun === 0) return;
      throw new CliError(
        EXIT.failed,
        `the plan started without ${notBegun} of its keys: see the excluded keys in the output`,
      );
    },
  });

  command('status', {
    description: 'Show the progress of plans and what their keys are waiting for.',
    arguments: {
      '[plan...]': `${PLAN_ARGUMENT_HELP} (default: all plans, listing keys only for unfinished ones)`,
    },
    options: ALL,
    examples: ['lastmile rotate status'],
    connection: CONTROL,
    async run(client, { args: { plan: which } }) {
      const found: RotationPlan__Output[] = [];
      for (const plan of findPlans((await client.admin('ListRotationPlans', {})).plans, which)) {
        const isShort = which.length === 0 && plan.open === 0;
        found.push(
          ...(isShort ? [plan] : (await client.admin('ListRotationPlans', { plan: plan.id })).plans),
        );
      }
      return found;
    },
    text: (plans, { flags }) =>
      plans.map((plan) => planText(plan, flags)).join('\n') || 'there are no plans\n',
    omissions: (plans, { flags }) => planOmissions(plans, flags),
  });

  for (const [name, [method, description]] of Object.entries(CHANGES)) {
    command(name, {
      description,
      arguments: { '<plan...>': PLAN_ARGUMENT_HELP },
      options: REASON,
      examples: [`lastmile rotate ${name} token=b --reason 'ticket 4711'`],
      connection: CONTROL,
      async run(client, input) {
        const { reason } = input.flags;
        const { plans } = await client.admin('ListRotationPlans', {});
        const ids = findPlans(plans, input.args.plan).map(({ id }) => id);
        return await changeEach(input, ids, {
          change: async (plan) => (await client.admin(method, { plan, reason })).plan!,
          line: planLine,
        });
      },
      ...EACH_OUTCOME,
    });
  }
}

function settingsOf(selectors: readonly string[], flags: FlagsOf<typeof PLAN_OPTIONS>) {
  const { atMost = 0, withUnknown = false, again = false } = flags;
  return {
    ...rotationSettings(flags),
    selectors: selectors.map(withRfc3339),
    atMost: Math.min(atMost, 2 ** 31),
    deadline: flags.deadline ?? '',
    withUnknown,
    again,
  };
}

/** `which` holds plan IDs or one plan's selectors. Returns all plans if it is empty. */
function findPlans(
  plans: readonly RotationPlan__Output[],
  which: readonly string[],
): readonly RotationPlan__Output[] {
  if (which.length === 0) return plans;
  const words = [...new Set(which)].sort();
  const byId = plans.filter(({ id }) => words.includes(id));
  const found =
    byId.length === words.length
      ? byId
      : plans.filter(({ selectors }) => selectors.join('\n') === words.map(withRfc3339).join('\n'));
  if (found.length > 0) return found;
  throw new CliError(EXIT.failed, 'there is no such plan', {
    advice: `${lastmile`rotate status`} lists them`,
  });
}

/** The broker accepts only RFC 3339. A time in that form stays unchanged, because selectors identify a plan. */
function withRfc3339(selector: string): string {
  const text = /^made-before=(.+)$/.exec(selector)?.[1] ?? '';
  const at = parseInstant(text) === undefined ? parseTime(text) : undefined;
  return at === undefined ? selector : `made-before=${new Date(at).toISOString()}`;
}

function deadline(text: string): string {
  const within = parseDuration(text);
  const at = new Date(within === undefined ? (parseTime(text) ?? Number.NaN) : Date.now() + within);
  if (Number.isNaN(at.getTime()))
    throw new InvalidArgumentError(
      'Give a time such as 2026-11-20T18:00:00Z, or a duration from now such as 8h or 2d.',
    );
  return at.toISOString();
}
