/** Defines `lastmile keys rotate` and `keys rotation`, which start and manage the rotation of individual keys. */

import type { Command } from 'commander';
import { commandName, lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Rotation__Output } from '../../proto/gen/lastmile/v1/Rotation.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { eachOf } from '../shared/each-of.ts';
import { fields, json, printable, table, write } from '../shared/output.ts';
import { type RotationFlags, rotationSettings, withRotationOptions } from './rotation-options.ts';

interface RotateFlags extends ConnectionFlags, RotationFlags {
  readonly reason: string;
}

const CHANGES = {
  pause: ['PauseRotation', 'Does no further step until `resume`.'],
  resume: ['ResumeRotation', 'Continues a paused rotation, or one that has stopped waiting for workloads.'],
  'roll-back': [
    'RollBackRotation',
    'Ends it, and uses the version before again where the next one was in use already.',
  ],
} as const;

export function addKeyRotation(keys: Command, context: CliContext): void {
  const rotate = keys
    .command('rotate')
    .description(
      'Replaces the version of a key that is in use: makes the next one, hands out its public half, uses it after the overlap, and deactivates the one before after --keep. It goes on by itself. For operators.',
    )
    .argument('<key...>', `one or several; all that are affected by something: ${commandName('rotate')}`)
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      `\nExamples:\n  lastmile keys rotate payments/jwt --reason 'a year old' --keep 7d\n  lastmile keys rotate payments/jwt --algorithm ES384 --verifiers-checked 'the bank has said so' --reason 'longer keys'\n`,
    )
    .action(async (names: readonly string[], flags: RotateFlags) => {
      const settings = { ...rotationSettings(flags), reason: flags.reason };
      await atControl(context, flags, (client) =>
        eachOf(
          context,
          flags.json === true,
          names,
          async (key) => (await client.admin('RotateKey', { ...settings, key })).rotation,
          describe,
        ),
      );
    });
  withRotationOptions(rotate);
  withConnection(rotate, context);

  const rotation = keys.command('rotation').description('Rotations that are under way. For operators.');
  const list = rotation
    .command('list')
    .description('All of them, and what each waits for.')
    .addHelpText('after', '\nExample:\n  lastmile keys rotation list\n')
    .action(async (flags: ConnectionFlags) => {
      const { rotations } = await atControl(context, flags, (client) => client.admin('ListRotations', {}));
      const rows = rotations.map((one) => [one.key, one.version, one.step, one.dueAt, waitsFor(one), one.by]);
      const text = table(['KEY', 'NEXT VERSION', 'NEXT STEP', 'DUE', 'WAITS FOR', 'BEGUN BY'], rows);
      await write(context.stdout, flags.json === true ? json(rotations) : text);
    });
  withConnection(list, context);
  const show = rotation
    .command('show')
    .description('Where the rotation of one key is, and whom it waits for.')
    .argument('<key>', 'one that rotates')
    .addHelpText('after', '\nExample:\n  lastmile keys rotation show payments/jwt\n')
    .action(async (key: string, flags: ConnectionFlags) => {
      const { rotations } = await atControl(context, flags, (client) => client.admin('ListRotations', {}));
      const one = rotations.find((candidate) => candidate.key === key);
      if (one === undefined)
        throw new CliError(EXIT.failed, `${printable(key)} does not rotate`, {
          advice: `${lastmile`keys show ${key}`} has its versions`,
        });
      const more = fields([
        ['begun by', one.by],
        ['reason', one.reason],
        ['plan', one.plan],
        ['who uses it', lastmile`keys consumers ${key}`],
      ]);
      await write(context.stdout, flags.json === true ? json(one) : `${describe(one)}\n${more}`);
    });
  withConnection(show, context);
  for (const [name, [method, description]] of Object.entries(CHANGES)) {
    const command = rotation
      .command(name)
      .description(description)
      .argument('<key...>', 'one or several that rotate')
      .requiredOption('--reason <text>', 'goes into the log')
      .addHelpText(
        'after',
        `\nExample:\n  lastmile keys rotation ${name} payments/jwt --reason 'ticket 4711'\n`,
      )
      .action(async (names: readonly string[], { reason, ...flags }: RotateFlags) => {
        await atControl(context, flags, (client) =>
          eachOf(
            context,
            flags.json === true,
            names,
            async (key) => (await client.admin(method, { key, reason })).rotation,
            describe,
          ),
        );
      });
    withConnection(command, context);
  }
}

function waitsFor({ key, paused, problem, awaited, plan, step }: Rotation__Output): string {
  if (paused) {
    const ofPlan = plan === '' ? '' : `, or its plan ${plan} is`;
    return `an operator: it is paused${ofPlan}; ${lastmile`keys rotation resume ${key} --reason '…'`} continues it`;
  }
  return step === 'queued' ? `its turn: ${lastmile`rotate status ${plan}`}` : problem || awaited;
}

function describe(rotation: Rotation__Output | null): string {
  if (rotation === null) return '';
  const { step, version, dueAt } = rotation;
  const key = printable(rotation.key);
  if (step === '')
    return `${key} does not rotate any more; ${lastmile`keys show ${rotation.key}`} shows its versions`;
  const waiting = waitsFor(rotation);
  const next = {
    queued: 'nothing is made yet',
    prepare: 'its next version is not created yet',
    activate: `version ${version} is published and not in use yet; it is activated at ${dueAt} at the earliest`,
    deactivate: `version ${version} is in use; the previous one is deactivated at ${dueAt} at the earliest`,
  }[step];
  return `${key}: ${next ?? step}${waiting === '' ? '' : `; it waits${waiting === rotation.problem ? ':' : ' for'} ${printable(waiting)}`}`;
}
