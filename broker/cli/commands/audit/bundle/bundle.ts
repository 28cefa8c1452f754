/** Implements `lastmile audit bundle`, which exports one workload's entries with proofs for offline verification. */

import type { Command } from 'commander';
import { acceptAdvice } from '../../../../audit/history/gap-advice.ts';
import { formerMembersIn } from '../../../../audit/query/multi-log.ts';
import type { Coverage, LogStart } from '../../../../audit/query/queries.ts';
import { commandName, lastmile } from '../../../../base/command-hint.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import { unknownNames, unknownNameText } from '../../../../evidence/query/unknown-names.ts';
import { repeatable } from '../../../input/arguments.ts';
import { writeOutput } from '../../../input/files.ts';
import { ORIGINS, readOriginsOption } from '../../../input/origins.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { verifierKeyOptions } from '../../../input/verifier-key.ts';
import { WITNESS_POLICY } from '../../../input/witness-policy.ts';
import { requireComplete } from '../../../investigation/query/gap-output.ts';
import { withHistory } from '../../../investigation/query/open-history.ts';
import { ANSWER } from '../../../runner/answer.ts';
import { CONTROL, type Connection } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import { type ConnectionFlags, flagsForOtherBroker, withControlClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { write } from '../../../shared/output.ts';
import { bundlePath, type FetchTrailPage, fetchBundle, PAGE_TIMEOUT_SECONDS } from './fetch.ts';
import { readBundleTrust, verifyBundleFile } from './verify.ts';
import { ACCEPT_WITHHELD } from './withheld.ts';

const OPTIONS = {
  '--workload <spiffe-id>': { help: 'exact SPIFFE ID of the workload', required: true },
  '--from <time>': {
    help: 'start of the period: RFC 3339, or a time ago such as 15m, 2h or 7d',
    parse: timeOrAgo,
    required: true,
  },
  '--to <time>': { help: 'end of the period, exclusive; default and maximum: now', parse: timeOrAgo },
  '--out <file>': { help: 'output file; default audit-TIME.bundle', parse: bundlePath },
  '--also <broker>': repeatable(
    'another broker to include: host:port of its control listener, or a client profile; repeatable',
  ),
  ...verifierKeyOptions('verifier key of a log, or @FILE; default: the keys that the brokers report'),
  ...WITNESS_POLICY,
  ...ACCEPT_WITHHELD,
  ...ORIGINS,
} as const;

type Flags = FlagsOf<typeof OPTIONS> & ConnectionFlags;

/** The brokers of the client profile. `withBrokers` opens those of `--also`. */
const LISTED_BROKERS: Connection<ConnectionFlags, OpenHistory> = {
  ...CONTROL,
  open: (context, flags, use) =>
    withHistory(context, { ...flags, also: [], skipsArchives: true }, undefined, use),
};

export function addAuditBundle(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('bundle', {
    summary: "export a workload's entries for offline verification",
    description: `Export all entries of a workload for a period to one file. The bundle includes a completeness proof, the checkpoint and its cosignatures, policy texts, evidence and approvals. The command then verifies the file like ${commandName('audit verify')}, with the same exit codes.`,
    options: OPTIONS,
    examples: [
      'lastmile audit bundle --workload spiffe://example.org/ns/payments/sa/api --from 7d --out payments.bundle',
    ],
    connection: LISTED_BROKERS,
    timeoutSeconds: PAGE_TIMEOUT_SECONDS,
    async prepare({ flags }) {
      const trust = await readBundleTrust(context, flags);
      const origins = (await readOriginsOption(context, flags))?.note;
      const file = flags.out ?? `audit-${new Date().toISOString().replace(/[-:.]/g, '')}.bundle`;
      if (flags.out === undefined) context.outputs?.addOutput(file, 'the bundle');
      return { trust, origins, file };
    },
    async run({ history, brokers }, { context, flags, prepared: { trust, origins, file } }) {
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
      const answer = await verifyBundleFile(context, file, flags, trust, namedKeys, starts);
      const asked = answer.isEmpty ? [{ kind: 'workload', name: flags.workload } as const] : [];
      for (const one of await unknownNames({ history, brokers }, asked)) context.warn?.(unknownNameText(one));
      const include = `a bundle cannot include it, so query its copy with ${lastmile`audit query --directory DIR`}`;
      // The bundle's verification has judged the start of each log.
      const reported = new Map(
        brokers.map(({ origin }) => [origin, { start: {}, ...formerMembersIn(answers) }]),
      );
      const about = flags.control === undefined ? 'matches' : 'selected-logs';
      return { ...answer, findGaps: () => history.gaps({ about, since: flags.from, include, reported }) };
    },
    ...ANSWER,
    async verdict(answer) {
      ANSWER.verdict(answer);
      requireComplete(await answer.findGaps(), acceptAdvice);
    },
  });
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
