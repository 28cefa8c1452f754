/** Implements `lastmile restore`, which restores the state from a backup and prints the remaining steps. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { commandName, lastmile } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { DiscardReport, RestoreReport } from '../../server/backup/reports.ts';
import { ALL_AFTER_RESTORE } from '../../state/freezes.ts';
import { readVerifierKeys, verifierKeyOptions } from '../input/verifier-key.ts';
import { instanceOption, jsonOption } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';
import { tasks } from '../shared/local-tasks.ts';
import { addOptions } from '../shared/options.ts';
import { fields, json, printable, write } from '../shared/output.ts';
import { supersededFileField } from '../shared/superseded-file.ts';
import { rejectUnusedOptions } from '../shared/unused-options.ts';

interface Flags {
  readonly reason: string;
  readonly instance: string;
  readonly config?: string;
  readonly verifierKey: readonly string[];
  readonly discardHistory?: boolean;
  readonly nothingLost?: boolean;
  readonly keepLog?: boolean;
  readonly state?: string;
  readonly log?: string;
  readonly entries?: string;
  readonly json?: boolean;
}

export function addRestore(program: Command, context: CliContext): void {
  const command = program
    .command('restore')
    .description(
      "Restore the state from a backup, and start a new audit log that names the old one as its predecessor. Workloads are refused until you have repeated the freezes and revocations that the backup lacks. Key uses since the backup are unknown, so approvals are voided, budgets are exhausted, rules with guards are frozen, AES keys can only decrypt until they are rotated, and a key whose tokens have a newer version is held. Run it as the broker's user, with the broker stopped. See docs/guides/backup-restore.md.",
    )
    .argument('[backup]', `a directory created by ${commandName('backup create')}`)
    .requiredOption('--reason <text>', 'reason, recorded in the audit log')
    .addOption(instanceOption(context))
    .option('--config <file>', "configuration file; default: the instance's lastmile.yaml");
  addOptions(
    command,
    verifierKeyOptions('verifier key of the old log, or @FILE; it must have signed the backup'),
  )
    .option(
      '--entries <file>',
      "replay later freezes and revocations from a sink's JSON Lines or OCSF export (not authenticated)",
    )
    .option('--log <dir>', 'replay later freezes and revocations from a newer copy of the old log')
    .option(
      '--state <dir>',
      "use this surviving state directory, moved aside, instead of the backup's older state",
    )
    .option(
      '--keep-log',
      'restore only the state: keep the log in audit.directory, and update the state from it',
    )
    .option(
      '--discard-history',
      'go on without a backup: give up the lost freezes, counters and audit entries; guess-limited records stay locked',
    )
    .option(
      '--nothing-lost',
      "with --discard-history: this broker is new, and the keys on its tokens are another broker's",
    )
    .addOption(jsonOption())
    .addHelpText(
      'after',
      "\nExample:\n  lastmile restore sunday.backup --entries audit.jsonl --reason 'machine lost, INC-77'\n",
    )
    .action(async (backup: string | undefined, flags: Flags, asGiven: Command) => {
      if (flags.config !== undefined)
        rejectUnusedOptions(asGiven, ['instance'], '--config already selects the instance');
      const configPath = resolve(context.cwd, flags.config ?? `${flags.instance}/lastmile.yaml`);
      if (flags.discardHistory === true) {
        if (backup !== undefined) throw new CliError(EXIT.usage, 'give either a backup or --discard-history');
        rejectUnusedOptions(
          asGiven,
          ['entries', 'log', 'state', 'keepLog', 'verifierKey'],
          '--discard-history restores nothing',
        );
        const isNothingLost = flags.nothingLost === true;
        const done = await tasks.discardHistory({ configPath, reason: flags.reason, isNothingLost });
        return await write(context.stdout, flags.json === true ? json(done) : discardText(done));
      }
      rejectUnusedOptions(asGiven, ['nothingLost'], 'it requires --discard-history');
      if (backup === undefined) throw new CliError(EXIT.usage, "missing required argument 'backup'");
      if (flags.keepLog === true)
        rejectUnusedOptions(
          asGiven,
          ['entries', 'log', 'state'],
          '--keep-log recovers everything from the existing log',
        );
      const at = (path: string | undefined) => (path === undefined ? undefined : resolve(context.cwd, path));
      const report = await tasks.restore({
        configPath,
        backup: resolve(context.cwd, backup),
        reason: flags.reason,
        verifierKeys: await readVerifierKeys(context, flags.verifierKey),
        keepLog: flags.keepLog === true,
        state: at(flags.state),
        log: at(flags.log),
        entries: at(flags.entries),
      });
      await write(context.stdout, flags.json === true ? json(report) : reportText(report));
    });
}

function discardText({ origin, leafIndex, history, dataId, spentPoolKeys }: DiscardReport): string {
  const repairs = `, repeat all freezes and revocations, use ${commandName('keys import')} for each key, and follow ${lastmile`status`}: see docs/runbooks/machine-lost.md`;
  return fields([
    ['history', `${history}, in entry ${leafIndex} of ${origin}`],
    ['data_id', dataId],
    ['locked', 'records of earlier keys under `maxDecryptions`, until `decryptionEpoch` is raised'],
    ['pool keys spent', spentPoolKeys],
    ['next', `start the broker${history === 'discarded' ? repairs : ''}`],
  ]);
}

function reportText(report: RestoreReport): string {
  const { origin, leafIndex, newLog } = report;
  if (newLog === undefined) {
    return fields([
      ['log', `${origin} continues; the restore is its entry ${leafIndex}`],
      supersededFileField(report.supersededPolicyFile),
      [
        'next',
        `start the broker: it updates the state from the log, and ${lastmile`status`} shows the changes and any held keys`,
      ],
    ]);
  }
  const { knownUntil, gaps } = newLog;
  const summary = fields([
    ['origin', origin],
    ['verifier key', newLog.verifierKey],
    ['follows', newLog.predecessor],
    ['known until', `entry ${knownUntil.leafIndex}, of ${knownUntil.time}`],
    ['not read', gaps.map(([first, last]) => `entries ${first} to ${last}`)],
    ['freezes', `${newLog.freezes} active`],
    ['approvals', `${newLog.voidApprovals} void`],
    ['budgets spent', newLog.spentRules],
    ['rules frozen', newLog.frozenRules],
    ['pool keys spent', newLog.spentPoolKeys],
    ['decrypt only', newLog.decryptOnly],
    ['rotations paused', newLog.pausedRotations],
    ['plans paused', newLog.pausedPlans],
    ['to be destroyed', newLog.delayedDestructions],
    ['not in the state', newLog.lostVersions],
    supersededFileField(report.supersededPolicyFile),
  ]);
  const steps = stepsAfter(origin, newLog).map((step, i) => `${i + 1}. ${printable(step)}\n`);
  return `${summary}\nRemaining steps:\n${steps.join('')}`;
}

function stepsAfter(origin: string, done: NonNullable<RestoreReport['newLog']>): readonly string[] {
  const where = (names: readonly string[] | string, step: string) => (names.length === 0 ? [] : [step]);
  return [
    `Set audit.origin to ${origin} in lastmile.yaml, and start the broker.`,
    `Repeat any freezes, key retirements, revocations and policy changes from after the last known entry or in the entries not read. The broker has no record of them, so it refuses workloads until you run ${lastmile`unfreeze rule ${ALL_AFTER_RESTORE} --reason '…'`}.`,
    ...where(
      done.lostPolicy,
      `The policy ${done.lostPolicy} was activated last, but its text is missing: apply it again.`,
    ),
    `Keys and versions created after the backup exist only on the tokens. List them with ${lastmile`keys unknown`}, and add --adopt to decrypt and verify with them again (scheduled rotation is suspended for a week).`,
    `A key whose tokens have a newer version is held: it only decrypts, and is not published. Resume each held version or mark it compromised, with the commands in ${lastmile`status`}.`,
    ...where(done.pausedRotations, `Resume or roll back each rotation in ${lastmile`keys rotation list`}.`),
    ...where(done.pausedPlans, `Resume or cancel each plan in ${lastmile`rotate status`}.`),
    ...where(
      done.decryptOnly,
      `Re-enable encryption: run ${lastmile`rotate start algorithm=A256GCM --again --reason '…'`}, and repeat it if ${commandName('status')} still lists keys afterwards.`,
    ),
    ...where(
      done.spentRules.filter(isGuessLimit),
      'Records under `maxDecryptions` are locked. To reopen them with fresh counters, raise `decryptionEpoch` in their `keys` entry.',
    ),
    ...where(
      done.spentRules.filter((name) => !isGuessLimit(name)),
      'Keep the `max` of a calendar limit, which recovers when its period ends. To serve before then, add a copy of its rule that expires with the period, as in docs/reference/recovery.md#bridge-a-calendar-budget. Raise the `epoch` of each spent lifetime budget, which is 1 by default, and set `max` to the amount that you know remains.',
    ),
    ...where(
      done.frozenRules,
      `Make sure that callers will not repeat a guarded value, then unfreeze each rule, starting with ${lastmile`unfreeze rule ${done.frozenRules[0] ?? ''} --reason '…'`}.`,
    ),
    ...(done.spentPoolKeys === undefined
      ? []
      : [
          `Unclaimed pool keys are spent, because their claims may have been lost: run ${commandName('keys pool fill')}. Known claims still work. A program whose claim was lost must generate a new key.`,
        ]),
    ...where(
      done.delayedDestructions,
      `The waiting period before keys are destroyed restarts. Use ${commandName('keys resume')} to cancel any destruction that you had already cancelled.`,
    ),
    ...where(
      done.uncountedMembers,
      `The uses at ${done.uncountedMembers.join(', ')} are not counted. Give a copy of each audit log to ${lastmile`cluster final-log DIR --reason '…'`}, or record its loss with --lost ORIGIN.`,
    ),
    `Lock the old machine out of the HSM: ${commandName('tokens change-pin')}.`,
    'Give the new verifier key to witnesses, monitors and auditors. Keep this backup: later backups do not include the old log.',
  ];
}

const isGuessLimit = (budget: string): boolean => budget.startsWith('maxDecryptions of ');
