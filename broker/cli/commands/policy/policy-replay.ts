/** Defines `lastmile policy simulate` and `policy suggest`, which replay a broker's audit log or a copy of it. */

import { type Command, Option } from 'commander';
import { Simulation, type SimulationReport } from '../../../../policy/replay/replay.ts';
import { SuggestionBuilder } from '../../../../policy/replay/suggest.ts';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import type { Answer } from '../../../audit/history/history.ts';
import { deniedGap } from '../../../audit/history/verdict.ts';
import { acceptedGapIn } from '../../../audit/query/accepted-gaps.ts';
import { acceptsLoss, lostHistoryAfter, restoreIn } from '../../../audit/query/log-start.ts';
import { mergeByTime } from '../../../audit/query/multi-log.ts';
import type { AcceptedGap, Coverage, LogLoss, LogQueries, LogStart } from '../../../audit/query/queries.ts';
import { collect } from '../../input/arguments.ts';
import { writeOutput } from '../../input/files.ts';
import { entriesSince, withReadProgress } from '../../input/log-entries.ts';
import { policyOf } from '../../input/policy-file.ts';
import { timeOrAgo } from '../../input/time.ts';
import { incompleteText, requireComplete } from '../../investigation/query/gap-output.ts';
import { originOfFiles } from '../../investigation/query/log-copy.ts';
import {
  alsoOption,
  type HistoryFlags,
  selectsOneBroker,
  withHistory,
} from '../../investigation/query/open-history.ts';
import type { OpenLog } from '../../investigation/query/open-log.ts';
import { withConnection } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { identify, type MemberAnswer } from '../../shared/members.ts';
import { fields, json, printable, table, write } from '../../shared/output.ts';

interface ReplayFlags extends HistoryFlags {
  readonly since: string;
}

interface SuggestFlags extends ReplayFlags {
  readonly workload: readonly string[];
  readonly out?: string;
}

export function addPolicyReplays(policy: Command, context: CliContext): void {
  addSimulate(policy, context);
  addSuggest(policy, context);
}

function addSimulate(policy: Command, context: CliContext): void {
  const command = policy
    .command('simulate')
    .description(
      'Replay logged requests against a new policy. Lists the decisions that would change by workload, key and rule, with their audit entries. Limits are counted from the first replayed request. Exits with code 0 even if decisions change. Requires read access to the whole audit log.',
    )
    .argument('<new>', 'policy file')
    .addOption(
      new Option(
        '--since <time>',
        'start of the period: RFC 3339 with an offset, or an age such as 12h or 30d',
      )
        .argParser(timeOrAgo)
        .default(timeOrAgo('30d'), '30d'),
    )
    .option(
      '--directory <dir>',
      "read the audit log from this directory (the broker's or a copy) instead of calling the broker",
    )
    .addOption(alsoOption())
    .addHelpText('after', '\nExample:\n  lastmile policy simulate policy.new.yaml --since 30d\n')
    .action(async (file: string, flags: ReplayFlags, asGiven: Command) => {
      const simulation = new Simulation(await policyOf(context, file));
      const { gaps, found: logCount } = await forEachEntry(context, flags, asGiven, (entry) =>
        simulation.add(entry),
      );
      const report = simulation.report();
      const text = incompleteText(gaps) + simulationText(report) + (logCount > 1 ? SEVERAL_LOGS : '');
      await write(context.stdout, flags.json === true ? json({ ...report, gaps }) : text);
      requireComplete(gaps);
    });
  withConnection(command, context);
}

function addSuggest(policy: Command, context: CliContext): void {
  const command = policy
    .command('suggest')
    .description(
      'Generate a starter policy that allows exactly the logged requests. Requires read access to the whole audit log.',
    )
    .addOption(
      new Option(
        '--since <time>',
        'start of the period: RFC 3339 with an offset, or an age such as 12h or 30d',
      )
        .argParser(timeOrAgo)
        .default(timeOrAgo('30d'), '30d'),
    )
    .option('--workload <spiffe-id>', "use only this workload's requests (repeatable)", collect, [])
    .option(
      '--directory <dir>',
      "read the audit log from this directory (the broker's or a copy) instead of calling the broker",
    )
    .option('--out <file>', 'output file (default: standard output)')
    .addOption(alsoOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile policy suggest --since 30d --workload spiffe://example.org/ns/payments/sa/api\n',
    )
    .action(async (flags: SuggestFlags, asGiven: Command) => {
      const builder = new SuggestionBuilder(flags.workload.length === 0 ? {} : { workloads: flags.workload });
      const { gaps } = await forEachEntry(context, flags, asGiven, (entry) => builder.add(entry));
      const suggestion = builder.suggest();
      if (flags.json === true) await write(context.stdout, json(suggestion));
      if (flags.out !== undefined) await writeOutput(context, flags.out, [Buffer.from(suggestion.yaml)]);
      else if (flags.json !== true) await write(context.stdout, printable(suggestion.yaml, '\n'));
      requireComplete(gaps);
    });
  withConnection(command, context);
}

/** Passes the period's entries of every broker to `take`, by time. Returns the number of logs. */
async function forEachEntry(
  context: CliContext,
  flags: ReplayFlags,
  command: Command,
  take: (entry: unknown) => void,
): Promise<Answer<number>> {
  // A role may be able to read the entries, but not to query them.
  const reported = new Map<string, Partial<Coverage>>();
  let hasUnknownPeers = false;
  async function* entriesOf({ origin, client, files }: OpenLog): AsyncGenerator<{ entry: Entry }> {
    // If the period starts before a restore, the restore's own entry is in it and shows where the log has a gap.
    let start: LogStart | undefined;
    let isClustered = false;
    let losses: LogLoss[] = [];
    const accepted: LogLoss[] = [];
    const acceptedGaps: AcceptedGap[] = [];
    for await (const found of entriesSince(withReadProgress(context, files), flags.since)) {
      const entry = found as Entry;
      isClustered ||= entry.view !== undefined;
      start ??= restoreIn(entry);
      losses = lostHistoryAfter(losses, entry);
      if (acceptsLoss(entry)) accepted.push({ leaf: entry.leaf, since: '', until: entry.time });
      const gap = acceptedGapIn(entry);
      if (gap !== undefined) acceptedGaps.push(gap);
      yield { entry };
    }
    const known = { ...start, losses: [...losses, ...accepted], acceptedGaps };
    const needsOrigin = start !== undefined || known.losses.length > 0;
    const named = needsOrigin && { origin: (await originOfFiles(files)) ?? '' };
    const { uncomparedUntil = '', ...peers } = await peersOf(client);
    hasUnknownPeers ||= isClustered && peers.otherOrigins === undefined;
    reported.set(origin, { ...peers, start: { ...known, ...named, uncomparedUntil } });
  }
  async function replay(_log: LogQueries, logs: readonly OpenLog[]): Promise<number> {
    for await (const { entry } of mergeByTime(logs.map(entriesOf), true)) take(entry);
    return logs.length;
  }
  const ofCluster = flags.also?.length ? 'all-entries' : 'visible-entries';
  const about = selectsOneBroker(flags) ? 'selected-logs' : ofCluster;
  const answer = await withHistory(context, { ...flags, skipsArchives: true }, command, ({ history }) =>
    history.ask(replay, { about, since: flags.since, reported }),
  );
  if (hasUnknownPeers && !selectsOneBroker(flags)) answer.gaps.push(deniedGap(UNKNOWN_PEERS));
  return answer;
}

/** Omits `otherOrigins` if the role may not ask. A copy reports none, because `History` reads them from its manifests. */
async function peersOf(client: OpenLog['client']): Promise<MemberAnswer> {
  return client === undefined ? { otherOrigins: [] } : await identify(client);
}

const UNKNOWN_PEERS =
  "your role may not call Audit.Query, which names the cluster's brokers, so a log may be missing: add that method, or replay one log with --control";
const SEVERAL_LOGS =
  'Each entry number refers to the log of the broker that served the request. --control replays one log.\n';
const MAX_ROWS = 50;
const SHOWN_ENTRIES = 5;

function simulationText(report: SimulationReport): string {
  const summary = fields([
    ['policy', report.policyHash],
    [
      'requests',
      report.requests === 0 ? 'none' : `${report.requests}, ${report.firstTime} to ${report.lastTime}`,
    ],
    [
      'still allowed',
      `${report.stillAllowed}${report.byAnotherRule === 0 ? '' : `, ${report.byAnotherRule} by another rule`}`,
    ],
    ['still denied', report.stillDenied],
    ['now denied', report.nowDenied],
    ['now allowed', report.nowAllowed],
    ['cannot replay', report.cannotReplay],
  ]);
  const parts = [summary];
  if (report.flips.length > 0) {
    const rows = report.flips
      .slice(0, MAX_ROWS)
      .map((flip) => [
        flip.change,
        flip.requests,
        flip.workload,
        flip.operation,
        flip.key === '' ? '-' : flip.key,
        `${flip.ruleBefore || '-'} -> ${flip.ruleAfter || '-'}`,
        entryList(flip.entries, flip.requests),
        flip.why,
      ]);
    parts.push(
      `\n${table(['CHANGE', 'REQUESTS', 'WORKLOAD', 'OPERATION', 'KEY', 'RULE', 'ENTRIES', 'WHY'], rows)}`,
    );
  }
  const more = Math.max(0, report.flips.length - MAX_ROWS);
  if (more > 0) parts.push(`and ${more} more; use --json to list all\n`);
  if (report.otherFlips > 0)
    parts.push(`and ${report.otherFlips} more changed requests that are not itemised\n`);
  if (report.unreplayed.length > 0) {
    const rows = report.unreplayed
      .slice(0, MAX_ROWS)
      .map(({ requests, workload, operation, key, entries }) => [
        requests,
        workload,
        operation,
        key === '' ? '-' : key,
        entryList(entries, requests),
      ]);
    parts.push(
      `\nThe audit log lacks the data that the new rules need for these requests:\n${table(['REQUESTS', 'WORKLOAD', 'OPERATION', 'KEY', 'ENTRIES'], rows)}`,
    );
  }
  if (report.isGuardHistoryCut)
    parts.push(
      '\na guard saw more values than the simulation can track: duplicates may have been counted as allowed\n',
    );
  return parts.join('');
}

function entryList(entries: readonly number[], requests: number): string {
  const shown = entries.slice(0, SHOWN_ENTRIES).join(',');
  return requests > Math.min(entries.length, SHOWN_ENTRIES) ? `${shown},…` : shown;
}
