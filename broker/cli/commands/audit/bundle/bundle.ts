/** Implements `lastmile audit bundle`, which exports one workload's entries with proofs for offline verification. */

import { type Command, Option } from 'commander';
import { formerMembersIn } from '../../../../audit/query/multi-log.ts';
import type { Coverage, LogStart } from '../../../../audit/query/queries.ts';
import { commandName, lastmile } from '../../../../common/command-hint.ts';
import { collect } from '../../../input/arguments.ts';
import { writeOutput } from '../../../input/files.ts';
import { type OriginsFlags, readOriginsOption, withOrigins } from '../../../input/origins.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { verifierKeyOption } from '../../../input/verifier-key.ts';
import { witnessPolicyOption } from '../../../input/witness-policy.ts';
import { requireComplete } from '../../../investigation/query/gap-output.ts';
import { withHistory } from '../../../investigation/query/open-history.ts';
import {
  type ConnectionFlags,
  flagsForOtherBroker,
  withConnection,
  withControlClient,
} from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { write } from '../../../shared/output.ts';
import { bundlePath, type FetchTrailPage, fetchBundle, PAGE_TIMEOUT_SECONDS } from './fetch.ts';
import { type BundleFlags, readBundleTrust, verifyAndReportBundle } from './verify.ts';
import { acceptWithheldOption } from './withheld.ts';

interface Flags extends ConnectionFlags, BundleFlags, OriginsFlags {
  readonly workload: string;
  readonly from: string;
  readonly to?: string;
  readonly out?: string;
  readonly also: readonly string[];
}

export function addAuditBundle(audit: Command, context: CliContext): void {
  const command = audit
    .command('bundle')
    .summary("export a workload's entries for offline verification")
    .description(
      `Export all entries of a workload for a period to one file. The bundle includes a completeness proof, the checkpoint and its cosignatures, policy texts, evidence and approvals. The command then verifies the file like ${commandName('audit verify')}, with the same exit codes.`,
    )
    .requiredOption('--workload <spiffe-id>', 'exact SPIFFE ID of the workload')
    .requiredOption(
      '--from <time>',
      'start of the period: RFC 3339, or a time ago such as 15m, 2h or 7d',
      timeOrAgo,
    )
    .option('--to <time>', 'end of the period, exclusive; default and maximum: now', timeOrAgo)
    .option('--out <file>', 'output file; default audit-TIME.bundle', bundlePath)
    .addOption(
      new Option(
        '--also <broker>',
        'another broker to include: host:port of its control listener, or a client profile; repeatable',
      )
        .argParser(collect)
        .default([], 'none'),
    )
    .addOption(
      verifierKeyOption('verifier key of a log, or @FILE; default: the keys that the brokers report'),
    )
    .addOption(witnessPolicyOption())
    .addOption(acceptWithheldOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile audit bundle --workload spiffe://example.org/ns/payments/sa/api --from 7d --out payments.bundle\n',
    )
    .action(async (flags: Flags) => {
      const trust = await readBundleTrust(context, flags);
      const origins = (await readOriginsOption(context, flags))?.note;
      const file = flags.out ?? `audit-${new Date().toISOString().replace(/[-:.]/g, '')}.bundle`;
      const own = { ...flags, also: [], skipsArchives: true };
      await withHistory(context, own, undefined, async ({ history, brokers }) => {
        const starts = new Map<string, LogStart>();
        const answers: Pick<Coverage, 'formerMembers'>[] = [];
        const [control, ...others] = brokers.flatMap(({ address }) => address ?? []);
        const listed =
          control === undefined
            ? flags
            : { ...flags, control, also: [...new Set([control, ...others, ...flags.also])].slice(1) };
        const namedKeys = await withBrokers(context, listed, starts, answers, async (brokers) => {
          const wanted = { ...flags, subject: flags.workload, now: Date.now() };
          const fetched = await fetchBundle(brokers, wanted, origins);
          // The file is private because evidence may contain more personal data than entries do.
          const bytes = await writeOutput(context, file, fetched.chunks, 0o600);
          await write(context.stderr, `wrote ${file}, ${bytes} bytes\n`);
          return fetched.namedKeys;
        });
        await verifyAndReportBundle(context, file, flags, trust, namedKeys, starts);
        const include = `a bundle cannot include it, so query its copy with ${lastmile`audit query --directory DIR`}`;
        // The bundle's verification has judged the start of each log.
        const reported = new Map(
          brokers.map(({ origin }) => [origin, { start: {}, ...formerMembersIn(answers) }]),
        );
        const about = flags.control === undefined ? 'matches' : 'selected-logs';
        requireComplete(await history.gaps({ about, since: flags.from, include, reported }));
      });
    });
  withConnection(withOrigins(command), context, PAGE_TIMEOUT_SECONDS);
}

/** Connects to every broker and runs `use`. Adds each log's start to `starts`, and the former members to `answers`. */
function withBrokers<T>(
  context: CliContext,
  flags: Flags,
  starts: Map<string, LogStart>,
  answers: Pick<Coverage, 'formerMembers'>[],
  use: (brokers: readonly FetchTrailPage[]) => Promise<T>,
): Promise<T> {
  const { workload } = flags;
  const connections = [flags, ...flags.also.map((name) => flagsForOtherBroker(flags, name))];
  let received = 0;
  const connect = (brokers: readonly FetchTrailPage[]): Promise<T> => {
    const next = connections[brokers.length];
    if (next === undefined) return use(brokers);
    return withControlClient(context, next, (client) =>
      connect([
        ...brokers,
        async (query) => {
          const page = await client.audit('Export', { workload, ...query });
          if (page.start) starts.set(page.origin, page.start);
          answers.push(formerMembersIn([page]));
          received += page.content.length;
          context.onProgress?.(`${(received / 1e6).toFixed(1)} MB received`);
          return page;
        },
      ]),
    );
  };
  return connect([]);
}
