/** Defines `lastmile keys rotate` and `keys rotation`, which start and manage the rotation of individual keys. */

import type { Command } from 'commander';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { KEY_GENERATION_SECONDS } from '../../../base/methods.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { formatTime } from '../../../evidence/document/format.ts';
import type { Rotation__Output } from '../../../proto/gen/lastmile/v1/Rotation.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, printable, table } from '../../shared/output.ts';
import { INHERITED, reportPlacement } from './key-settings.ts';
import { ROTATION_OPTIONS, rotationSettings } from './rotation-options.ts';

const CHANGES = {
  pause: ['PauseRotation', 'Pause a rotation until `resume`.'],
  resume: ['ResumeRotation', 'Resume a rotation that is paused, or that timed out waiting for workloads.'],
  'roll-back': [
    'RollBackRotation',
    'Cancel a rotation, and restore the previous version if the new one is already active. The new one still verifies and decrypts.',
  ],
} as const;

export function addKeyRotation(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('rotate', {
    description:
      'Rotate a key to a new version. The broker creates the version, publishes its public key, activates it after the overlap, and deactivates the previous version after --keep. These steps run in the background. For operators.',
    arguments: {
      '<key...>': `key names; to select keys by token, age or firmware, use ${commandName('rotate')}`,
    },
    options: { ...REASON, ...ROTATION_OPTIONS },
    examples: [
      "lastmile keys rotate payments/jwt --reason 'a year old' --keep 7d",
      "lastmile keys rotate payments/jwt --algorithm ES384 --verifiers-checked 'the bank has said so' --reason 'longer keys'",
    ],
    notes: INHERITED,
    connection: CONTROL,
    timeoutSeconds: KEY_GENERATION_SECONDS,
    run(client, input) {
      const settings = { ...rotationSettings(input.flags), reason: input.flags.reason };
      return changeEach(input, input.args.key, {
        async change(key) {
          const { rotation, soleToken } = await client.admin('RotateKey', { ...settings, key });
          if (rotation !== null) await reportPlacement(context, rotation, soleToken);
          return rotation;
        },
        line: describeStarted,
      });
    },
    ...EACH_OUTCOME,
  });

  const rotation = keys.command('rotation').description('Manage rotations in progress. For operators.');
  commandsOf(rotation, context)('list', {
    description: 'List rotations in progress and what each is waiting for.',
    examples: ['lastmile keys rotation list'],
    connection: CONTROL,
    run: async (client) => (await client.admin('ListRotations', {})).rotations,
    text: (rotations) =>
      table(
        ['KEY', 'NEXT VERSION', 'NEXT STEP', 'DUE', 'WAITING FOR', 'STARTED BY'],
        rotations.map((one) => [one.key, one.version, one.step, one.dueAt, waitsFor(one), one.by]),
      ),
  });
  commandsOf(rotation, context)('show', {
    description: "Show the progress of one key's rotation.",
    arguments: { '<key>': 'key name' },
    examples: ['lastmile keys rotation show payments/jwt'],
    connection: CONTROL,
    async run(client, { args: { key } }) {
      const { rotations } = await client.admin('ListRotations', {});
      const one = rotations.find((candidate) => candidate.key === key);
      if (one !== undefined) return one;
      throw new CliError(EXIT.failed, `${printable(key)} has no rotation in progress`, {
        advice: `${lastmile`keys show ${key}`} lists its versions`,
      });
    },
    text(one) {
      const more = fields([
        ['started by', one.by],
        ['reason', one.reason],
        ['plan', one.plan],
        ['consumers', lastmile`keys consumers ${one.key}`],
      ]);
      return `${describe(one)}\n${more}`;
    },
  });
  for (const [name, [method, description]] of Object.entries(CHANGES)) {
    commandsOf(rotation, context)(name, {
      description,
      arguments: { '<key...>': 'key names' },
      options: REASON,
      examples: [`lastmile keys rotation ${name} payments/jwt --reason 'ticket 4711'`],
      connection: CONTROL,
      ...(name === 'resume' && { timeoutSeconds: KEY_GENERATION_SECONDS }),
      run: (client, input) =>
        changeEach(input, input.args.key, {
          change: async (key) => (await client.admin(method, { key, reason: input.flags.reason })).rotation,
          line: name === 'roll-back' ? describeRolledBack : describe,
        }),
      ...EACH_OUTCOME,
    });
  }
}

function waitsFor({ key, paused, problem, awaited, plan, step }: Rotation__Output): string {
  if (paused) {
    const ofPlan = plan === '' ? '' : `, directly or through plan ${plan}`;
    return `an operator: the rotation is paused${ofPlan}; resume it with ${lastmile`keys rotation resume ${key} --reason '…'`}`;
  }
  return step === 'queued' ? `its turn: ${lastmile`rotate status ${plan}`}` : problem || awaited;
}

/** Gives a healthy rotation one short line. `keys rotation show` has the rest. */
function describeStarted(rotation: Rotation__Output | null): string {
  if (rotation === null) return '';
  const { step, version, problem, paused } = rotation;
  const key = printable(rotation.key);
  // A rotation with nothing to wait for has ended by the time that the broker responds.
  if (step === '') return `${key} was rotated, and its new version is active`;
  if (paused) return describe(rotation);
  if (step === 'deactivate' && problem === '') {
    return `${key}@${version} has taken over; the previous version stays active for now`;
  }
  const when = step === 'activate' ? takeOverText(rotation) : undefined;
  return when === undefined ? describe(rotation) : `${key}@${version} takes over ${when}`;
}

/** Returns undefined if the activation needs more than time and the workloads' own actions. */
function takeOverText({
  dueAt,
  problem,
  problemId,
  awaited,
  activatesBy,
}: Rotation__Output): string | undefined {
  if (awaited !== '') return undefined;
  const due = formatTime(dueAt);
  if (problem === '') return `at ${due} at the earliest`;
  const isDue = Date.parse(dueAt) <= Date.now();
  const earliest = isDue ? '' : `, not before ${due}`;
  if (problemId === 'rotation-awaits-confirmation') return `once a workload has confirmed it${earliest}`;
  if (problemId !== 'rotation-awaits-clients') return undefined;
  if (activatesBy === '') return `once its clients have fetched it${earliest}`;
  if (isDue) return `once its clients have fetched it, by ${formatTime(activatesBy)}`;
  return `between ${due} and ${formatTime(activatesBy)}`;
}

function describeRolledBack(rotation: Rotation__Output | null): string {
  if (rotation?.step !== '') return describe(rotation);
  return `${printable(rotation.key)} is rolled back; ${lastmile`keys show ${rotation.key}`} shows its current version`;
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
