/** Defines `lastmile rotate`, which rotates all keys that match a set of selectors under one persistent plan. */

import { type Command, InvalidArgumentError } from 'commander';
import { parseDuration } from '../../../policy/names/duration.ts';
import { parseInstant } from '../../../policy/names/instant.ts';
import { lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { RotationPlan__Output } from '../../proto/gen/lastmile/v1/RotationPlan.ts';
import { positiveInteger } from '../input/arguments.ts';
import { parseTime } from '../input/moment.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { eachOf } from '../shared/each-of.ts';
import { json, write } from '../shared/output.ts';
import { forecastText, planLine, planText } from './plan-text.ts';
import { type RotationFlags, rotationSettings, withRotationOptions } from './rotation-options.ts';

interface Flags extends ConnectionFlags, RotationFlags {
  readonly reason: string;
  readonly atMost?: number;
  readonly deadline?: string;
  readonly withUnknown?: boolean;
  readonly again?: boolean;
  readonly all?: boolean;
}

const SELECTORS = `
Selectors (quote them for the shell). One of the names has to match, and all others have to hold for the version in use:
  payments/*                   a name or pattern; ** is every key
  algorithm=RS256
  token=b                      it is on this token
  age>365d                     or made-before=2026-12-01T00:00:00Z
  born-on:firmware<7.8.4       it was made on such a token, as the log has it; also module=sha256:HEX and serial=SERIAL
  used-on:firmware<7.8.4       it was used on one
`;
const WHICH = 'ids of plans, or the selectors that they were started with';

const CHANGES = {
  pause: ['PauseRotationPlan', 'No key of the plan takes a further step until `resume`.'],
  resume: ['ResumeRotationPlan', 'Goes on with a plan that was paused.'],
  cancel: ['CancelRotationPlan', 'Ends a plan where it is: what is replaced stays so, and nothing else is.'],
} as const;

export function addRotate(program: Command, context: CliContext): void {
  const rotate = program
    .command('rotate')
    .description('Replaces all keys that are affected by something, by one durable plan. For operators.');
  const print = (flags: Flags, value: unknown, text: string) =>
    write(context.stdout, flags.json === true ? json(value) : text);

  selecting(rotate.command('plan'))
    .description(
      'Says what a plan would do: which keys, in which order, how long, and who is needed. Changes nothing.',
    )
    .addHelpText(
      'after',
      `\nExamples:\n  lastmile rotate plan 'born-on:firmware<7.8.4'\n  lastmile rotate plan 'payments/*' 'age>365d'\n`,
    )
    .action(async (selectors: string[], flags: Flags) => {
      const settings = settingsOf(selectors, flags);
      const { forecast } = await atControl(context, flags, (client) =>
        client.admin('PlanRotations', { settings }),
      );
      await print(flags, forecast, forecastText(forecast!, flags));
    });

  selecting(rotate.command('start'))
    .description(
      'Begins the plan. It goes on by itself, also over restarts; a key that goes wrong stops no other.',
    )
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      `\nExample:\n  lastmile rotate start token=b --overlap 1h --at-most 50 --deadline 8h --reason 'advisory of its maker'\n`,
    )
    .action(async (selectors: string[], flags: Flags) => {
      const request = { settings: settingsOf(selectors, flags), reason: flags.reason };
      const started = await atControl(context, flags, (client) => client.admin('StartRotationPlan', request));
      const { plan, forecast, notBegun } = started;
      await print(
        flags,
        started,
        `${forecastText(forecast!, flags)}\nplan ${plan} has begun: ${lastmile`rotate status ${plan}`}\n`,
      );
      if (notBegun > 0)
        throw new CliError(
          EXIT.failed,
          `the plan has begun without ${notBegun} of its keys: see what is left out`,
        );
    });

  rotate
    .command('status')
    .description('How far plans are, and what their keys wait for.')
    .argument('[plan...]', `${WHICH}; default all, and the keys of those that are open`)
    .option('--all', 'name every key')
    .addHelpText('after', '\nExample:\n  lastmile rotate status\n')
    .action(async (which: readonly string[], flags: Flags) => {
      const plans = await atControl(context, flags, async (client) => {
        const found: RotationPlan__Output[] = [];
        for (const plan of named((await client.admin('ListRotationPlans', {})).plans, which)) {
          const isShort = which.length === 0 && plan.open === 0;
          found.push(
            ...(isShort ? [plan] : (await client.admin('ListRotationPlans', { plan: plan.id })).plans),
          );
        }
        return found;
      });
      await print(
        flags,
        plans,
        plans.map((plan) => planText(plan, flags)).join('\n') || 'there is no plan\n',
      );
    });

  for (const [name, [method, description]] of Object.entries(CHANGES)) {
    rotate
      .command(name)
      .description(description)
      .argument('<plan...>', WHICH)
      .requiredOption('--reason <text>', 'goes into the log')
      .addHelpText('after', `\nExample:\n  lastmile rotate ${name} token=b --reason 'ticket 4711'\n`)
      .action((which: readonly string[], { reason, ...flags }: Flags) =>
        atControl(context, flags, async (client) => {
          const ids = named((await client.admin('ListRotationPlans', {})).plans, which).map(({ id }) => id);
          await eachOf(
            context,
            flags.json === true,
            ids,
            async (plan) => (await client.admin(method, { plan, reason })).plan!,
            planLine,
          );
        }),
      );
  }
  for (const command of rotate.commands) withConnection(command, context);
}

function selecting(command: Command): Command {
  withRotationOptions(command);
  return command
    .argument('<selector...>', 'see below')
    .option('--at-most <keys>', 'so many in their overlap at a time; default any number', positiveInteger)
    .option(
      '--deadline <time>',
      'RFC 3339, or how long from now: status and a webhook warn when it cannot be kept',
      deadline,
    )
    .option('--with-unknown', 'also keys of which nobody can tell whether they are affected')
    .option('--again', 'also keys that a plan with the same selectors has replaced')
    .option('--all', 'name every key')
    .addHelpText('after', SELECTORS);
}

function settingsOf(selectors: string[], flags: Flags) {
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

/**
 * Finds plans by ID or by their selectors. Returns all plans if `which` is empty.
 *
 * @throws CliError if `which` is neither a list of plan IDs nor a plan's selectors
 */
function named(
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

/**
 * Converts a `made-before=` time to RFC 3339, the only format that the broker accepts. A value that is already RFC 3339
 * stays unchanged, because selectors identify a plan.
 */
function withRfc3339(selector: string): string {
  const text = /^made-before=(.+)$/.exec(selector)?.[1] ?? '';
  const at = parseInstant(text) === undefined ? parseTime(text) : undefined;
  return at === undefined ? selector : `made-before=${new Date(at).toISOString()}`;
}

function deadline(text: string): string {
  const within = parseDuration(text);
  const at = new Date(within === undefined ? (parseTime(text) ?? Number.NaN) : Date.now() + within);
  if (Number.isNaN(at.getTime()))
    throw new InvalidArgumentError('Give a time such as 2026-11-20T18:00:00Z, or how long from now: 8h, 2d.');
  return at.toISOString();
}
