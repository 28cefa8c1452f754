/** Defines `lastmile cluster final-log`, which records a former member's audit log as final, or as lost. */

import type { Command } from 'commander';
import type { ControlClient } from '../../../client/control-client.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { VersionTotals } from '../../../state/tables/final-log-rows.ts';
import { readVerifierKeys, verifierKeyOption } from '../../input/verifier-key.ts';
import { originIn } from '../../investigation/query/log-copy.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, write } from '../../shared/output.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { readFinalCopy } from './final-copy.ts';

interface Flags extends ConnectionFlags {
  readonly reason: string;
  readonly lost?: string;
  readonly verifierKey: readonly string[];
}

/** Keeps a request, and its journal record, well below the size limit of a message. */
const PAGE_BYTES = 64 * 1024;

const EXAMPLES = `
Examples:
  lastmile cluster final-log /mnt/broker-3/audit --reason 'its host is dead, INC-81'
  lastmile cluster final-log --lost example.org/lastmile/3 --reason 'its disk is destroyed, INC-81'
`;

export function addFinalLog(cluster: Command, context: CliContext): void {
  const command = cluster
    .command('final-log')
    .description(
      "Record a copy of a former member's audit log as final. The command verifies the copy, and refuses one that ends before the member's last heartbeat. The brokers then count that member's ciphertexts and signatures, and --also accepts the copy as complete. For administrators.",
    )
    .argument('[directory]', "the member's audit directory, or a copy that includes segments/")
    .option('--lost <origin>', 'record instead that no complete copy of this log exists')
    .addOption(verifierKeyOption("also check the copy's checkpoint with this verifier key, or @FILE"))
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .addHelpText('after', EXAMPLES)
    .action(async (directory: string | undefined, flags: Flags, asGiven: Command) => {
      if (directory !== undefined && flags.lost === undefined) {
        return await recordCopy(context, directory, flags);
      }
      if (directory !== undefined || flags.lost === undefined) {
        throw new CliError(EXIT.usage, 'give either the directory of a log, or --lost ORIGIN');
      }
      rejectUnusedOptions(asGiven, ['verifierKey'], '--lost reads no log');
      await recordLoss(context, flags.lost, flags);
    });
  withConnection(command, context, 30);
}

async function recordCopy(context: CliContext, directory: string, flags: Flags): Promise<void> {
  const origin = await originIn(context, directory);
  if (origin === undefined) throw new CliError(EXIT.usage, `${directory} is not the directory of a log`);
  const verifierKeys = await readVerifierKeys(context, flags.verifierKey);
  const member = await withControlClient(context, flags, (client) => formerMember(client, origin));
  const { totals, isClosed, ...final } = await readFinalCopy(context, directory, member, verifierKeys);
  const request = { ...final, origin, reason: flags.reason };
  const { log } = await withControlClient(context, flags, async (client) => {
    const pages = paginate(totals);
    const last = pages.pop() ?? [];
    for (const page of pages) await client.admin('RecordFinalLog', { ...request, totals: page, more: true });
    return await client.admin('RecordFinalLog', { ...request, totals: last, versions: totals.length });
  });
  const { heartbeatSize } = member;
  const text = fields([
    ['final log', origin],
    ['entries', `${final.size}, ${isClosed ? 'closed' : 'not closed'}`],
    ['root', final.root],
    [
      'last heartbeat',
      heartbeatSize > 0 ? `reported ${heartbeatSize} entries` : 'not known, so not compared',
    ],
    ['key versions', totals.length],
    ['complete since', final.completeSince],
    ['log entry', log?.leafIndex],
    ['next', 'keep the copy, and give it to audit commands with --also'],
  ]);
  const result = { origin, ...final, isClosed, heartbeatSize, versions: totals.length, log };
  await write(context.stdout, flags.json === true ? json(result) : text);
}

async function recordLoss(context: CliContext, origin: string, flags: Flags): Promise<void> {
  const { log } = await withControlClient(context, flags, (client) =>
    client.admin('RecordFinalLog', { origin, lost: true, reason: flags.reason }),
  );
  const text = fields([
    ['lost log', origin],
    ['retirement', 'goes on, and ignores the JWTs that this member signed'],
    ['destruction', `needs ${lastmile`keys destroy KEY@VERSION --without ${origin} --reason '…'`}`],
    ['audit answers', 'stay incomplete for the time until it left'],
    ['log entry', log?.leafIndex],
  ]);
  await write(context.stdout, flags.json === true ? json({ origin, isLost: true, log }) : text);
}

async function formerMember(client: ControlClient, origin: string) {
  const { members } = await client.admin('ListFormerMembers', {});
  const member = members.find((one) => one.origin === origin);
  if (member !== undefined) return member;
  throw new CliError(
    EXIT.failed,
    `this is the log of ${origin}, which is not a former member of the cluster`,
    {
      advice: `the former members are: ${members.map((one) => one.origin).join(', ') || 'none'}`,
    },
  );
}

function paginate(totals: readonly VersionTotals[]): VersionTotals[][] {
  let bytes = 0;
  const pages = Map.groupBy(totals, (one) => {
    bytes += one.key.length + one.totals.length;
    return Math.floor(bytes / PAGE_BYTES);
  });
  return [...pages.values()];
}
