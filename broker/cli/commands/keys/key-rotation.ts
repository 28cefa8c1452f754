/** Defines `lastmile keys rotate` and `keys rotation`, which start and manage the rotation of individual keys. */

import type { Command } from 'commander';
import { commandName, lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { Rotation__Output } from '../../../proto/gen/lastmile/v1/Rotation.ts';
import { KEY_GENERATION_SECONDS } from '../../../proto/methods.ts';
import { applyToEach } from '../../shared/apply-to-each.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, printable, table, write } from '../../shared/output.ts';
import { type RotationFlags, rotationSettings, withRotationOptions } from './rotation-options.ts';

interface RotateFlags extends ConnectionFlags, RotationFlags {
  readonly reason: string;
}

const CHANGES = {
  pause: ['PauseRotation', 'Pause a rotation until `resume`.'],
  resume: ['ResumeRotation', 'Resume a rotation that is paused, or that timed out waiting for workloads.'],
  'roll-back': [
    'RollBackRotation',
    'Cancel a rotation, and restore the previous version if the new one is already active. The new one still verifies and decrypts.',
  ],
} as const;

export function addKeyRotation(keys: Command, context: CliContext): void {
  const rotate = keys
    .command('rotate')
    .description(
      'Rotate a key to a new version. The broker creates the version, publishes its public key, activates it after the overlap, and deactivates the previous version after --keep. These steps run in the background. For operators.',
    )
    .argument('<key...>', `key names; to select keys by token, age or firmware, use ${commandName('rotate')}`)
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .addHelpText(
      'after',
      `\nExamples:\n  lastmile keys rotate payments/jwt --reason 'a year old' --keep 7d\n  lastmile keys rotate payments/jwt --algorithm ES384 --verifiers-checked 'the bank has said so' --reason 'longer keys'\n`,
    )
    .action(async (names: readonly string[], flags: RotateFlags) => {
      const settings = { ...rotationSettings(flags), reason: flags.reason };
      await withControlClient(context, flags, (client) =>
        applyToEach(
          context,
          flags.json === true,
          names,
          async (key) => (await client.admin('RotateKey', { ...settings, key })).rotation,
          describeStarted,
        ),
      );
    });
  withRotationOptions(rotate);
  withConnection(rotate, context, KEY_GENERATION_SECONDS);

  const rotation = keys.command('rotation').description('Manage rotations in progress. For operators.');
  const list = rotation
    .command('list')
    .description('List rotations in progress and what each is waiting for.')
    .addHelpText('after', '\nExample:\n  lastmile keys rotation list\n')
    .action(async (flags: ConnectionFlags) => {
      const { rotations } = await withControlClient(context, flags, (client) =>
        client.admin('ListRotations', {}),
      );
      const rows = rotations.map((one) => [one.key, one.version, one.step, one.dueAt, waitsFor(one), one.by]);
      const text = table(['KEY', 'NEXT VERSION', 'NEXT STEP', 'DUE', 'WAITING FOR', 'STARTED BY'], rows);
      await write(context.stdout, flags.json === true ? json(rotations) : text);
    });
  withConnection(list, context);
  const show = rotation
    .command('show')
    .description("Show the progress of one key's rotation.")
    .argument('<key>', 'key name')
    .addHelpText('after', '\nExample:\n  lastmile keys rotation show payments/jwt\n')
    .action(async (key: string, flags: ConnectionFlags) => {
      const { rotations } = await withControlClient(context, flags, (client) =>
        client.admin('ListRotations', {}),
      );
      const one = rotations.find((candidate) => candidate.key === key);
      if (one === undefined)
        throw new CliError(EXIT.failed, `${printable(key)} has no rotation in progress`, {
          advice: `${lastmile`keys show ${key}`} lists its versions`,
        });
      const more = fields([
        ['started by', one.by],
        ['reason', one.reason],
        ['plan', one.plan],
        ['consumers', lastmile`keys consumers ${key}`],
      ]);
      await write(context.stdout, flags.json === true ? json(one) : `${describe(one)}\n${more}`);
    });
  withConnection(show, context);
  for (const [name, [method, description]] of Object.entries(CHANGES)) {
    const command = rotation
      .command(name)
      .description(description)
      .argument('<key...>', 'key names')
      .requiredOption('--reason <text>', 'reason to record in the audit log')
      .addHelpText(
        'after',
        `\nExample:\n  lastmile keys rotation ${name} payments/jwt --reason 'ticket 4711'\n`,
      )
      .action(async (names: readonly string[], { reason, ...flags }: RotateFlags) => {
        await withControlClient(context, flags, (client) =>
          applyToEach(
            context,
            flags.json === true,
            names,
            async (key) => (await client.admin(method, { key, reason })).rotation,
            describe,
          ),
        );
      });
    withConnection(command, context, name === 'resume' ? KEY_GENERATION_SECONDS : undefined);
  }
}

function waitsFor({ key, paused, problem, awaited, plan, step }: Rotation__Output): string {
  if (paused) {
    const ofPlan = plan === '' ? '' : `, directly or through plan ${plan}`;
    return `an operator: the rotation is paused${ofPlan}; resume it with ${lastmile`keys rotation resume ${key} --reason '…'`}`;
  }
  return step === 'queued' ? `its turn: ${lastmile`rotate status ${plan}`}` : problem || awaited;
}

/** A rotation with nothing to wait for has ended by the time that the broker responds. */
function describeStarted(rotation: Rotation__Output | null): string {
  if (rotation?.step !== '') return describe(rotation);
  return `${printable(rotation.key)} was rotated, and its new version is active; ${lastmile`keys show ${rotation.key}`} shows its versions`;
}

function describe(rotation: Rotation__Output | null): string {
  if (rotation === null) return '';
  const { step, version, dueAt } = rotation;
  const key = printable(rotation.key);
  if (step === '')
    return `${key} is no longer being rotated; ${lastmile`keys show ${rotation.key}`} shows its versions`;
  const waiting = waitsFor(rotation);
  const next = {
    queued: 'the rotation is queued',
    prepare: 'its next version is not created yet',
    activate: `version ${version} is published but not active; it will be activated no earlier than ${dueAt}`,
    deactivate: `version ${version} is active; the previous version will be deactivated no earlier than ${dueAt}`,
  }[step];
  return `${key}: ${next ?? step}${waiting === '' ? '' : `; waiting${waiting === rotation.problem ? ':' : ' for'} ${printable(waiting)}`}`;
}
