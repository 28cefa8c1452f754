/** Defines `lastmile policy simulate` and `policy suggest`, which replay a broker's audit log or a copy of it. */

import type { Command } from 'commander';
import { Simulation, type SimulationReport } from '../../../../policy/replay/replay.ts';
import { SuggestionBuilder } from '../../../../policy/replay/suggest.ts';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import type { Answer } from '../../../audit/history/history.ts';
import { deniedGap } from '../../../audit/history/verdict.ts';
import { acceptedGapIn } from '../../../audit/query/accepted-gaps.ts';
import { acceptsLoss, lostHistoryAfter, restoreIn } from '../../../audit/query/log-start.ts';
import { mergeByTime } from '../../../audit/query/multi-log.ts';
import type { AcceptedGap, Coverage, LogLoss, LogQueries, LogStart } from '../../../audit/query/queries.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { OpenHistory, OpenLog } from '../../../evidence/query/open-log.ts';
import { collect } from '../../input/arguments.ts';
import { entriesSince, withReadProgress } from '../../input/log-entries.ts';
import { policyOf } from '../../input/policy-file.ts';
import { timeOrAgo } from '../../input/time.ts';
import { incompleteText, requireComplete } from '../../investigation/query/gap-output.ts';
import { originOfFiles } from '../../investigation/query/log-copy.ts';
import {
  ALSO,
  type HistoryFlags,
  LIVE_HISTORY,
  selectsOneBroker,
} from '../../investigation/query/open-history.ts';
import type { Connection } from '../../runner/connections.ts';
import { commandsOf, type Input } from '../../runner/runner.ts';
import { OUT } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { identify, type MemberAnswer } from '../../shared/members.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { fields, printable, table } from '../../shared/output.ts';
import { omitFromText } from './text-cuts.ts';

/** A replay reads the entries themselves, and so needs no index of an archive. */
const ENTRIES: Connection<HistoryFlags, OpenHistory> = {
  ...LIVE_HISTORY,
  open: (context, flags, use, command) =>
    LIVE_HISTORY.open(context, { ...flags, skipsArchives: true }, use, command),
};

const DIRECTORY = {
  '--directory <dir>':
    "read the audit log from this directory (the broker's or a copy) instead of calling the broker",
};

/** A function, because the default depends on the current time. */
function periodOptions() {
  const help = 'start of the period: RFC 3339 with an offset, or an age such as 12h or 30d';
  return { '--since <time>': { help, parse: timeOrAgo, default: timeOrAgo('30d'), defaultText: '30d' } };
}

export function addPolicyReplays(policy: Command, context: CliContext): void {
  addSimulate(policy, context);
  addSuggest(policy, context);
}

function addSimulate(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('simulate', {
    description:
      'Replay logged requests against a new policy. Lists the decisions that would change by workload, key and rule, with their audit entries. Limits are counted from the first replayed request. Exits with code 0 even if decisions change, and with 5 if a rule reads content that an entry does not hold. Requires read access to the whole audit log.',
    arguments: { '<new>': 'policy file' },
    options: { ...periodOptions(), ...DIRECTORY, ...ALSO },
    examples: ['lastmile policy simulate policy.new.yaml --since 30d'],
    connection: ENTRIES,
    prepare: ({ args }) => policyOf(context, args.new),
    async run(opened, input) {
      const simulation = new Simulation(input.prepared);
      const { gaps, found: logCount } = await forEachEntry(opened, input, (entry) => simulation.add(entry));
      return { report: simulation.report(), gaps, logCount };
    },
    text({ report, gaps, logCount }, { context }) {
      omitFromText(context, 'rows of changed decisions', report.flips, MAX_ROWS);
      omitFromText(context, 'rows of requests that cannot be replayed', report.unreplayed, MAX_ROWS);
      return incompleteText(gaps) + simulationText(report) + (logCount > 1 ? SEVERAL_LOGS : '');
    },
    json: ({ report, gaps }) => ({ ...report, gaps }),
    omissions: ({ report: { otherFlips, cannotReplay, unreplayed } }) => [
      {
        what: 'changed requests that only the totals count',
        count: otherFlips,
        advice: 'shorten the period with --since',
      },
      {
        what: 'requests that only "cannot replay" counts',
        count: unreplayed.reduce((rest, { requests }) => rest - requests, cannotReplay),
      },
    ],
    verdict({ gaps, report }) {
      requireComplete(gaps);
      requireJudged(report);
    },
  });
}

function requireJudged({ lackingContent }: SimulationReport): void {
  if (lackingContent === 0) return;
  const requests = lackingContent === 1 ? '1 request' : `${lackingContent} requests`;
  throw new CliError(
    EXIT.incomplete,
    `the result is incomplete: ${requests} cannot be judged, because the rules read content that the audit log does not hold`,
    { advice: 'add the new rule as a dry run (`mode: observe`), so that later entries hold what it reads' },
  );
}

function addSuggest(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('suggest', {
    description:
      'Generate a starter policy that allows exactly the logged requests. Requires read access to the whole audit log.',
    options: {
      ...periodOptions(),
      '--workload <spiffe-id>': {
        help: "use only this workload's requests (repeatable)",
        parse: collect,
        default: [],
      },
      ...DIRECTORY,
      ...OUT,
      ...ALSO,
    },
    examples: ['lastmile policy suggest --since 30d --workload spiffe://example.org/ns/payments/sa/api'],
    connection: ENTRIES,
    async run(opened, input) {
      const workloads = input.flags.workload;
      const builder = new SuggestionBuilder(workloads.length === 0 ? {} : { workloads });
      const { gaps } = await forEachEntry(opened, input, (entry) => builder.add(entry));
      return { suggestion: builder.suggest(), gaps };
    },
    data: ({ suggestion: { yaml } }, { flags }) =>
      flags.out === undefined ? printable(yaml, '\n') : Buffer.from(yaml),
    json: ({ suggestion }) => suggestion,
    omissions: ({ suggestion }) => [
      {
        what: 'allowed requests that these rules would deny',
        count: suggestion.uncovered,
        advice: "see the policy's comments",
      },
    ],
    verdict: ({ gaps }) => requireComplete(gaps),
  });
}

/** Passes the period's entries of every broker to `take`, by time. Returns the number of logs. */
async function forEachEntry(
  { history }: OpenHistory,
  { context, flags }: Input<unknown, HistoryFlags & FlagsOf<ReturnType<typeof periodOptions>>>,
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
  const answer = await history.ask(replay, { about, since: flags.since, reported });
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
  if (report.unreplayed.length > 0) {
    const rows = report.unreplayed
      .slice(0, MAX_ROWS)
      .map(({ requests, workload, operation, key, entries, why }) => [
        requests,
        workload,
        operation,
        key === '' ? '-' : key,
        entryList(entries, requests),
        why,
      ]);
    parts.push(
      `\nThe audit log lacks the data that the new rules need for these requests:\n${table(['REQUESTS', 'WORKLOAD', 'OPERATION', 'KEY', 'ENTRIES', 'WHY'], rows)}`,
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
