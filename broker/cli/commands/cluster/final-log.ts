/** Defines `lastmile cluster final-log`, which records a former member's audit log as final, or as lost. */

import type { Command } from 'commander';
import { lastmile } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { VersionTotals } from '../../../state/tables/final-log-rows.ts';
import { readVerifierKeys, verifierKeyOptions } from '../../input/verifier-key.ts';
import { originIn } from '../../investigation/query/log-copy.ts';
import { CONTROL, type Connect, onDemand } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields } from '../../shared/output.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { readFinalCopy } from './final-copy.ts';

interface LogCopy {
  readonly directory: string;
  readonly origin: string;
  readonly verifierKeys: Awaited<ReturnType<typeof readVerifierKeys>>;
}

/** Keeps a request, and its journal record, well below the size limit of a message. */
const PAGE_BYTES = 64 * 1024;

export function addFinalLog(cluster: Command, context: CliContext): void {
  commandsOf(cluster, context)('final-log', {
    description:
      "Record a copy of a former member's audit log as final. The command verifies the copy, and refuses one that ends before the member's last heartbeat. The brokers then count that member's ciphertexts and signatures, and --also accepts the copy as complete. For administrators.",
    arguments: { '[directory]': "the member's audit directory, or a copy that includes segments/" },
    options: {
      '--lost <origin>': 'record instead that no complete copy of this log exists',
      ...verifierKeyOptions("also check the copy's checkpoint with this verifier key, or @FILE"),
      ...REASON,
    },
    examples: [
      "lastmile cluster final-log /mnt/broker-3/audit --reason 'its host is dead, INC-81'",
      "lastmile cluster final-log --lost example.org/lastmile/3 --reason 'its disk is destroyed, INC-81'",
    ],
    connection: onDemand(CONTROL),
    timeoutSeconds: 30,
    async prepare({ args: { directory }, flags, command }): Promise<LogCopy | { lost: string }> {
      if (directory !== undefined && flags.lost === undefined) {
        const origin = await originIn(context, directory);
        if (origin === undefined) {
          throw new CliError(EXIT.usage, `${directory} is not the directory of a log`);
        }
        return { directory, origin, verifierKeys: await readVerifierKeys(context, flags.verifierKey) };
      }
      if (directory !== undefined || flags.lost === undefined) {
        throw new CliError(EXIT.usage, 'give either the directory of a log, or --lost ORIGIN');
      }
      rejectUnusedOptions(command, ['verifierKey'], '--lost reads no log');
      return { lost: flags.lost };
    },
    async run(connect, { prepared, context, flags: { reason } }) {
      if ('lost' in prepared) return await connect((client) => recordLoss(client, prepared.lost, reason));
      return await recordCopy(context, connect, prepared, reason);
    },
    text: (recorded) => ('isLost' in recorded ? lossText(recorded) : copyText(recorded)),
  });
}

async function recordCopy(
  context: CliContext,
  connect: Connect<ControlClient>,
  { directory, origin, verifierKeys }: LogCopy,
  reason: string,
) {
  const member = await connect((client) => formerMember(client, origin));
  const { totals, isClosed, ...final } = await readFinalCopy(context, directory, member, verifierKeys);
  const request = { ...final, origin, reason };
  const { log } = await connect(async (client) => {
    const pages = paginate(totals);
    const last = pages.pop() ?? [];
    for (const page of pages) await client.admin('RecordFinalLog', { ...request, totals: page, more: true });
    return await client.admin('RecordFinalLog', { ...request, totals: last, versions: totals.length });
  });
  return { origin, ...final, isClosed, heartbeatSize: member.heartbeatSize, versions: totals.length, log };
}

function copyText(final: Awaited<ReturnType<typeof recordCopy>>): string {
  const { origin, isClosed, heartbeatSize, versions, log } = final;
  return fields([
    ['final log', origin],
    ['entries', `${final.size}, ${isClosed ? 'closed' : 'not closed'}`],
    ['root', final.root],
    [
      'last heartbeat',
      heartbeatSize > 0 ? `reported ${heartbeatSize} entries` : 'not known, so not compared',
    ],
    ['key versions', versions],
    ['complete since', final.completeSince],
    ['log entry', log?.leafIndex],
    ['next', 'keep the copy, and give it to audit commands with --also'],
  ]);
}

async function recordLoss(client: ControlClient, origin: string, reason: string) {
  const { log } = await client.admin('RecordFinalLog', { origin, lost: true, reason });
  return { origin, isLost: true, log };
}

function lossText({ origin, log }: Awaited<ReturnType<typeof recordLoss>>): string {
  return fields([
    ['lost log', origin],
    ['retirement', 'goes on, and ignores the JWTs that this member signed'],
    ['destruction', `needs ${lastmile`keys destroy KEY@VERSION --without ${origin} --reason '…'`}`],
    ['audit answers', 'stay incomplete for the time until it left'],
    ['log entry', log?.leafIndex],
  ]);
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
