/** Defines `lastmile keys retire`, which unpublishes old signing versions in bulk and can schedule their destruction. */

import type { Command } from 'commander';
import { isKeyName } from '../../../../policy/names/key-name.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { VersionRetirement__Output } from '../../../proto/gen/lastmile/v1/VersionRetirement.ts';
import { seconds } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { asOperator } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { failureReportOf, formatReport } from '../../shared/failure.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable } from '../../shared/output.ts';

const OPTIONS = {
  '--older-than <duration>': {
    help: 'time since the version was deactivated and its last JWT or certificate expired, such as 30d',
    parse: seconds,
    required: true,
  },
  '--destroy': 'also schedule their destruction, as `keys destroy` does',
  '--dry-run': 'show what would happen, and change nothing',
  '--reason <text>': 'reason to record in the audit log; required without --dry-run',
} as const;

type RetireFlags = FlagsOf<typeof OPTIONS>;

/** The text of each outcome in a real run and in a dry run. */
const OUTCOMES = {
  retired: ['retired', 'would be retired'],
  'already-retired': ['already retired', 'already retired'],
  'destroy-scheduled': ['scheduled for destruction', 'would be scheduled for destruction'],
  left: ['left', 'would be left'],
  failed: ['failed', 'failed'],
} as const;

interface Result {
  readonly key: string;
  /** 0 if the request for the whole key failed. */
  readonly version: number;
  readonly outcome: keyof typeof OUTCOMES;
  readonly detail: string;
}

const MAX_SECONDS = 3650 * 86_400;

export function addKeyRetirement(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('retire', {
    description:
      'Stop publishing old versions of signing keys. Says why it leaves a version. Never changes decryption, MAC or log keys. For operators.',
    arguments: { '[key...]': 'key names; by default, all keys' },
    options: OPTIONS,
    examples: [
      'lastmile keys retire --older-than 30d --dry-run',
      "lastmile keys retire payments/jwt --older-than 90d --destroy --reason 'yearly clean-up'",
    ],
    connection: CONTROL,
    prepare: ({ args, flags }) => checkArguments(args.key, flags),
    async run(client, { args: { key: names }, flags, say }) {
      const dryRun = flags.dryRun === true;
      const versions: Result[] = [];
      for (const key of new Set(names.length > 0 ? names : await keysWithOldVersions(client))) {
        for await (const result of retireKey(client, key, flags)) {
          versions.push(result);
          await say(lineOf(result, dryRun));
        }
      }
      return { dryRun, versions };
    },
    text: ({ versions }) => (versions.length === 0 ? 'There are no old versions.\n' : ''),
    verdict({ versions }) {
      const failed = versions.filter(({ outcome }) => outcome === 'failed').length;
      if (failed === 0) return;
      throw new CliError(
        EXIT.failed,
        `${failed} of ${versions.length} failed; the command is safe to repeat`,
      );
    },
  });
}

function checkArguments(names: readonly string[], { dryRun, reason = '', olderThan }: RetireFlags): void {
  const invalid = names.find((name) => !isKeyName(name));
  if (invalid !== undefined)
    throw new CliError(
      EXIT.usage,
      `"${printable(invalid)}" is not a key name: give names without a version or a wildcard`,
    );
  if (olderThan > MAX_SECONDS) throw new CliError(EXIT.usage, '--older-than must be at most 3650d');
  if (dryRun !== true && reason.trim() === '')
    throw new CliError(EXIT.usage, 'give a --reason for the audit log, or use --dry-run');
}

async function keysWithOldVersions(client: ControlClient): Promise<readonly string[]> {
  const { keys } = await client.admin('ListKeyVersions', {});
  return [...Map.groupBy(keys, ({ key }) => key)]
    .filter(([, versions]) => versions.length > 1 || !versions[0]?.state.startsWith('active'))
    .map(([key]) => key);
}

async function* retireKey(client: ControlClient, key: string, flags: RetireFlags): AsyncGenerator<Result> {
  const { olderThan: olderThanSeconds, reason = '', dryRun = false } = flags;
  const request = { key, olderThanSeconds, reason, dryRun, afterVersion: 0 };
  try {
    for (;;) {
      const { versions, more } = await asOperator(() => client.admin('RetireKeyVersions', request));
      for (const one of versions) {
        request.afterVersion = one.version;
        yield { key, version: one.version, ...(await finish(client, key, one, flags)) };
      }
      if (!more) return;
    }
  } catch (error) {
    yield { key, version: 0, outcome: 'failed', detail: refusalText(error) };
  }
}

/** Destroys through the RPC of `keys destroy`, so that its role, checks and approvals apply. */
async function finish(
  client: ControlClient,
  key: string,
  { version, wasRetired, leftBecause, keepBecause }: VersionRetirement__Output,
  { destroy, dryRun, reason = '' }: RetireFlags,
): Promise<Pick<Result, 'outcome' | 'detail'>> {
  if (leftBecause !== '' && !wasRetired) return { outcome: 'left', detail: leftBecause };
  const outcome = wasRetired ? 'already-retired' : 'retired';
  if (destroy !== true) return { outcome, detail: '' };
  const obstacle = leftBecause || keepBecause;
  if (obstacle !== '') return { outcome, detail: `not destroyed: ${obstacle}` };
  if (dryRun === true) return { outcome: 'destroy-scheduled', detail: '' };
  try {
    const scheduled = await asOperator(() => client.admin('DestroyKeyVersion', { key, version, reason }));
    return { outcome: 'destroy-scheduled', detail: `after ${scheduled.version?.destroyAt}` };
  } catch (error) {
    return { outcome: 'failed', detail: `retired, but not destroyed: ${refusalText(error)}` };
  }
}

/** Rethrows errors that would repeat for every other key, such as an unreachable broker. */
function refusalText(error: unknown): string {
  const report = failureReportOf(error);
  if (report?.exitCode !== EXIT.failed) throw error;
  return formatReport(report)
    .replace(/^error: /, '')
    .trim()
    .replaceAll(/\n\s*/g, '; ');
}

function lineOf({ key, version, outcome, detail }: Result, dryRun: boolean): string {
  const id = version === 0 ? key : `${key}@${version}`;
  const text = `${id} ${OUTCOMES[outcome][dryRun ? 1 : 0]}`;
  return `${printable(detail === '' ? text : `${text}: ${detail}`)}\n`;
}
