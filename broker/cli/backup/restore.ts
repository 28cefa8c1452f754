/** Implements `lastmile restore`, which restores the state from a backup and prints the remaining steps. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { commandName, lastmile } from '../../common/command-hint.ts';
import type { RestoreReport } from '../../server/backup/reports.ts';
import { givenVerifierKeys, verifierKeyOption } from '../input/verifier-key.ts';
import { tasks } from '../local/tasks.ts';
import { instanceOption, jsonOption } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { refuseGiven } from '../shared/dropped.ts';
import { fields, json, printable, write } from '../shared/output.ts';

interface Flags {
  readonly reason: string;
  readonly instance: string;
  readonly config?: string;
  readonly verifierKey: readonly string[];
  readonly keepLog?: boolean;
  readonly state?: string;
  readonly log?: string;
  readonly entries?: string;
  readonly json?: boolean;
}

export function addRestore(program: Command, context: CliContext): void {
  program
    .command('restore')
    .description(
      "Makes a state from a backup, and begins a new log that names the old one. Nobody knows what was used since: approvals are void, budgets spent, rules with guards frozen, and AES keys only decrypt until they are rotated. Run it as the broker's user while no broker runs. See deploy/backup.md.",
    )
    .argument('<backup>', `a directory that ${commandName('backup create')} has made`)
    .requiredOption('--reason <text>', 'why, for the record')
    .addOption(instanceOption(context))
    .option('--config <file>', 'configuration; default lastmile.yaml of the instance')
    .addOption(verifierKeyOption('a key of the old log, or @FILE, that must have signed the backup'))
    .option(
      '--entries <file>',
      "a sink's JSON lines: what they shut out after the backup stays shut out; nothing signs them",
    )
    .option('--log <dir>', 'a newer copy of the old log, to the same end')
    .option('--state <dir>', 'a state that has survived, moved aside: it is taken in place of the older one')
    .option(
      '--keep-log',
      'only the state is lost: the log in audit.directory goes on, and puts the state right',
    )
    .addOption(jsonOption())
    .addHelpText(
      'after',
      "\nExample:\n  lastmile restore sunday.backup --entries audit.jsonl --reason 'machine lost, INC-77'\n",
    )
    .action(async (backup: string, flags: Flags, asGiven: Command) => {
      if (flags.config !== undefined) refuseGiven(asGiven, ['instance'], '--config says which');
      if (flags.keepLog === true)
        refuseGiven(asGiven, ['entries', 'log', 'state'], 'with --keep-log the log in its place tells all');
      const at = (path: string | undefined) => (path === undefined ? undefined : resolve(context.cwd, path));
      const report = await tasks.restore({
        configPath: resolve(context.cwd, flags.config ?? `${flags.instance}/lastmile.yaml`),
        backup: resolve(context.cwd, backup),
        reason: flags.reason,
        verifierKeys: await givenVerifierKeys(context, flags.verifierKey),
        keepLog: flags.keepLog === true,
        state: at(flags.state),
        log: at(flags.log),
        entries: at(flags.entries),
      });
      await write(context.stdout, flags.json === true ? json(report) : reportText(report));
    });
}

function reportText({ origin, leafIndex, newLog }: RestoreReport): string {
  if (newLog === undefined)
    return fields([
      ['log', `${origin} goes on; the restore is its entry ${leafIndex}`],
      ['next', `start the broker: it puts the state right from the log, and ${lastmile`status`} says how`],
    ]);
  const { knownUntil, gaps } = newLog;
  const summary = fields([
    ['origin', origin],
    ['verifier key', newLog.verifierKey],
    ['follows', newLog.predecessor],
    ['known until', `entry ${knownUntil.leafIndex}, of ${knownUntil.time}`],
    ['not read', gaps.map(([first, last]) => `entries ${first} to ${last}`)],
    ['freezes', `${newLog.freezes} in force`],
    ['approvals', `${newLog.voidApprovals} void`],
    ['budgets spent', newLog.spentRules],
    ['rules frozen', newLog.frozenRules],
    ['decrypt only', newLog.decryptOnly],
    ['rotations paused', newLog.pausedRotations],
    ['plans paused', newLog.pausedPlans],
    ['to be destroyed', newLog.delayedDestructions],
    ['not in the state', newLog.lostVersions],
  ]);
  const steps = stepsAfter(origin, newLog).map((step, i) => `${i + 1}. ${printable(step)}\n`);
  return `${summary}\nWhat is left to do:\n${steps.join('')}`;
}

function stepsAfter(origin: string, done: NonNullable<RestoreReport['newLog']>): readonly string[] {
  const where = (names: readonly string[] | string, step: string) => (names.length === 0 ? [] : [step]);
  return [
    `Set audit.origin to ${origin} in lastmile.yaml, and start the broker.`,
    'Before workloads reach it, do again what was done after the last known entry or in those not read: freezes, keys given up, revocations, changes of the policy. The broker cannot know of them.',
    ...where(
      done.lostPolicy,
      `The policy ${done.lostPolicy} was activated last, and its text is not here: put it into force again.`,
    ),
    `Versions of keys that were made after the backup are on the tokens alone. Bind them before their key rotates or is given up (the policy rotates none for a week), oldest first: ${commandName('keys import')} with --label 'KEY#VERSION', and --next from version 2 on.`,
    ...where(done.pausedRotations, `Resume or roll back each of ${lastmile`keys rotation list`}.`),
    ...where(done.pausedPlans, `Resume or cancel each of ${lastmile`rotate status`}.`),
    ...where(
      done.decryptOnly,
      `Encrypt again: ${lastmile`rotate start algorithm=A256GCM --reason '…'`}, and once more if ${commandName('status')} still names keys then.`,
    ),
    ...where(
      done.spentRules,
      'Give each rule with a spent budget a new id, and as `max` what you know to be left. Under a new id it is not frozen, and its guards know no value.',
    ),
    ...where(
      done.frozenRules,
      `Make sure that callers repeat no guarded value, then ${lastmile`unfreeze rule ${done.frozenRules[0] ?? ''} --reason '…'`}, and so on.`,
    ),
    ...where(
      done.delayedDestructions,
      `The time until keys are destroyed begins anew: ${commandName('keys resume')} takes back what was taken back before.`,
    ),
    `Shut the old machine out of the HSM: ${commandName('tokens change-pin')}.`,
    'Give the new verifier key to witnesses, monitors and auditors. Keep this backup: later ones do not have the old log.',
  ];
}
