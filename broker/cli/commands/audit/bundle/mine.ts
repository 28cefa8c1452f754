/** Implements `lastmile audit mine`, with which a workload reads its own entries and verifies that none is missing. */

import type { Command } from 'commander';
import { type Gap, unreadGaps } from '../../../../audit/history/verdict.ts';
import type { BundledEntry } from '../../../../audit/tlog/bundle/section.ts';
import type { ProvenBundle } from '../../../../audit/tlog/bundle/verify-bundle.ts';
import { positiveInteger } from '../../../input/arguments.ts';
import { readChunks, writeOutput } from '../../../input/files.ts';
import { ORIGINS, readOriginsOption } from '../../../input/origins.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { verifierKeyOptions } from '../../../input/verifier-key.ts';
import { WITNESS_POLICY } from '../../../input/witness-policy.ts';
import { entryTable } from '../../../investigation/query/entry-table.ts';
import { requireComplete } from '../../../investigation/query/gap-output.ts';
import { ANSWER, type Answer } from '../../../runner/answer.ts';
import { OWN_CONNECTIONS } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { ConnectionFlags } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { fields } from '../../../shared/output.ts';
import { checkBundle, gapsOfBundle } from './check.ts';
import { bundlePath, fetchBundle, PAGE_TIMEOUT_SECONDS, requireOrderedPeriod } from './fetch.ts';
import { withOwnLogs } from './own-logs.ts';
import { lacksOfOrigins, ownStatements } from './statements.ts';
import { hasKeys, invalidBundle, readBundleTrust } from './verify.ts';
import { ACCEPT_WITHHELD, formatEntryCount } from './withheld.ts';

const OPTIONS = {
  '--from <time>': {
    help: 'start of the period: RFC 3339, or a time ago such as 15m, 2h or 7d; default 1h',
    parse: timeOrAgo,
  },
  '--to <time>': { help: 'end of the period, exclusive; default and maximum: now', parse: timeOrAgo },
  '--limit <n>': {
    help: 'number of entries to print; all are verified',
    parse: positiveInteger,
    default: 50,
  },
  '--out <file>': { help: 'save all entries and their proofs as an audit bundle', parse: bundlePath },
  ...verifierKeyOptions('verifier key of a log, or @FILE; default: the keys that the brokers report'),
  ...WITNESS_POLICY,
  ...ACCEPT_WITHHELD,
  ...ORIGINS,
} as const;

type Flags = FlagsOf<typeof OPTIONS> & ConnectionFlags;

export function addAuditMine(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('mine', {
    summary: "show the calling workload's own entries",
    description:
      "Show the calling workload's entries at each broker of its target list, newest first, after verifying that none is missing. No role is required. Denials, failed decryptions and requests on behalf of another subject are only counted, because their entries reveal more than the caller's response did. Exit code 4 if the proof is invalid, and 5 if a log is missing. Withheld items do not change the exit code, but audit verify on the saved trail exits 5 if they may include a key use.",
    options: OPTIONS,
    examples: ['lastmile audit mine --as payments --from 24h'],
    connection: OWN_CONNECTIONS,
    timeoutSeconds: PAGE_TIMEOUT_SECONDS,
    run: (_, { flags }) => readTrail(context, flags),
    ...ANSWER,
  });
}

async function readTrail(context: CliContext, flags: Flags): Promise<Answer> {
  const trust = await readBundleTrust(context, flags);
  const isKeyFromBroker = !hasKeys(trust);
  const origins = (await readOriginsOption(context, flags))?.note;
  const { from = timeOrAgo('1h'), to, out, acceptWithheld = false } = flags;
  requireOrderedPeriod(from, to);
  const now = Date.now();
  const newest = new NewestEntries(flags.limit);
  const period = { since: from, until: to ?? '' };
  const { checked, unread } = await withOwnLogs(context, flags, period, async (logs, unread) => {
    const { chunks, namedKeys } = await fetchBundle(logs, { from, to, now }, origins);
    if (out !== undefined) await writeOutput(context, out, chunks, 0o600);
    const bundle = out === undefined ? chunks : readChunks(context, out);
    const effectiveTrust = isKeyFromBroker ? { ...trust, verifierKeys: namedKeys } : trust;
    return { checked: await checkBundle(bundle, effectiveTrust, newest.add), unread };
  });
  if (checked.verdict === 'changed') return invalidBundle(checked);
  const missing = unreadGaps(lacksOfOrigins(checked).map((what) => `it lacks ${what}`));
  const gaps = [...gapsOfBundle(checked), ...unread, ...missing];
  const report: ProvenBundle = gaps.length === 0 ? checked : { ...checked, verdict: 'incomplete' };
  const trail = { ...trailOf(report, newest.entries, isKeyFromBroker, acceptWithheld), gaps };
  const older = trail.total - trail.entries.length;
  return {
    json: trail,
    text: () => trailText(trail),
    omissions: [
      {
        what: 'older entries',
        count: older,
        advice: 'use --limit or --out for the rest',
        isBeyondLimit: true,
      },
    ],
    verdict: () => requireComplete(gaps, () => adviceFor(gaps, checked)),
  };
}

function adviceFor(gaps: readonly Gap[], { logs }: ProvenBundle): string[] {
  if (gaps.some(({ cause }) => cause === 'unread')) {
    return ['run it again when every broker answers, or choose the brokers with --target'];
  }
  return logs.map(({ provenSince }) => `to ask only about this log, use --from ${provenSince}`);
}

/** Keeps the newest entries of all logs in bounded memory. */
class NewestEntries {
  readonly #limit: number;
  #kept: BundledEntry[] = [];

  constructor(limit: number) {
    this.#limit = limit;
  }

  readonly add = (entry: BundledEntry): void => {
    if (this.#kept.push(entry) >= 2 * this.#limit) this.#kept = this.entries;
  };

  get entries(): BundledEntry[] {
    const isOneLog = new Set(this.#kept.map(({ origin }) => origin)).size === 1;
    const timeOf = ({ entry }: BundledEntry): number => Date.parse(String(entry['time']));
    const newest = this.#kept.toSorted((a, b) => b.leafIndex - a.leafIndex);
    if (!isOneLog) newest.sort((a, b) => timeOf(b) - timeOf(a));
    return newest.slice(0, this.#limit);
  }
}

function trailOf(
  report: ProvenBundle,
  entries: readonly BundledEntry[],
  isKeyFromBroker: boolean,
  acceptsWithheld: boolean,
) {
  const { verdict, subject, from, to, logs } = report;
  return {
    verdict,
    subject,
    from,
    to,
    total: logs.reduce((sum, log) => sum + log.inPeriod, 0),
    withheld: logs.reduce((sum, log) => sum + log.withheld, 0),
    isWitnessed: logs.every((log) => log.isWitnessed),
    isKeyFromBroker,
    ...ownStatements(report, isKeyFromBroker, acceptsWithheld),
    entries,
  };
}

function trailText({
  verdict,
  subject,
  from,
  to,
  total,
  withheld,
  proves,
  lacks,
  notes,
  doesNotProve,
  entries,
}: ReturnType<typeof trailOf>): string {
  const summary = fields([
    ['subject', subject],
    ['period', `${from} to ${to}`],
    ['entries', total],
    [
      'withheld',
      withheld === 0
        ? ''
        : `${formatEntryCount(withheld)} more, such as denials: their number is proven, but the workload cannot read them`,
    ],
    ['result', verdict === 'sound' ? 'valid' : 'INCOMPLETE'],
    ['proves', proves],
    ['lacks', lacks],
    ['notes', notes],
    ['does not prove', doesNotProve],
  ]);
  return entries.length === 0 ? summary : `${entryTable(entries)}\n${summary}`;
}
