/** Implements `lastmile audit mine`, with which a workload reads its own entries and verifies that none is missing. */

import type { Command } from 'commander';
import { type Gap, unreadGaps } from '../../../../audit/history/verdict.ts';
import type { BundledEntry } from '../../../../audit/tlog/bundle/section.ts';
import type { ProvenBundle } from '../../../../audit/tlog/bundle/verify-bundle.ts';
import { positiveInteger } from '../../../input/arguments.ts';
import { readChunks, writeOutput } from '../../../input/files.ts';
import { type OriginsFlags, readOriginsOption, withOrigins } from '../../../input/origins.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { verifierKeyOption } from '../../../input/verifier-key.ts';
import { type TrustFlags, witnessPolicyOption } from '../../../input/witness-policy.ts';
import { entryTable } from '../../../investigation/query/entry-table.ts';
import { requireComplete } from '../../../investigation/query/gap-output.ts';
import { type ConnectionFlags, withConnection } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fields, json, write } from '../../../shared/output.ts';
import { checkBundle, gapsOfBundle } from './check.ts';
import { bundlePath, fetchBundle, PAGE_TIMEOUT_SECONDS, requireOrderedPeriod } from './fetch.ts';
import { withOwnLogs } from './own-logs.ts';
import { lacksOfOrigins, ownStatements } from './statements.ts';
import { hasKeys, readBundleTrust, requireValidBundle } from './verify.ts';
import { acceptWithheldOption, formatEntryCount, type WithheldFlags } from './withheld.ts';

interface Flags extends ConnectionFlags, TrustFlags, OriginsFlags, WithheldFlags {
  readonly from?: string;
  readonly to?: string;
  readonly limit: number;
  readonly out?: string;
}

export function addAuditMine(audit: Command, context: CliContext): void {
  const command = audit
    .command('mine')
    .summary("show the calling workload's own entries")
    .description(
      "Show the calling workload's entries at each broker of its target list, newest first, after verifying that none is missing. No role is required. Denials, failed decryptions and requests on behalf of another subject are only counted, because their entries reveal more than the caller's response did. Exit code 4 if the proof is invalid, and 5 if a log is missing. Withheld items do not change the exit code, but audit verify on the saved trail exits 5 if they may include a key use.",
    )
    .option(
      '--from <time>',
      'start of the period: RFC 3339, or a time ago such as 15m, 2h or 7d; default 1h',
      timeOrAgo,
    )
    .option('--to <time>', 'end of the period, exclusive; default and maximum: now', timeOrAgo)
    .option('--limit <n>', 'number of entries to print; all are verified', positiveInteger, 50)
    .option('--out <file>', 'save all entries and their proofs as an audit bundle', bundlePath)
    .addOption(
      verifierKeyOption('verifier key of a log, or @FILE; default: the keys that the brokers report'),
    )
    .addOption(witnessPolicyOption())
    .addOption(acceptWithheldOption())
    .addHelpText('after', '\nExample:\n  lastmile audit mine --as payments --from 24h\n')
    .action((flags: Flags) => showTrail(context, flags));
  withConnection(withOrigins(command), context, PAGE_TIMEOUT_SECONDS);
}

async function showTrail(context: CliContext, flags: Flags): Promise<void> {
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
  const proven = await requireValidBundle(context, flags, checked);
  const missing = unreadGaps(lacksOfOrigins(proven).map((what) => `it lacks ${what}`));
  const gaps = [...gapsOfBundle(proven), ...unread, ...missing];
  const report: ProvenBundle = gaps.length === 0 ? proven : { ...proven, verdict: 'incomplete' };
  const trail = { ...trailOf(report, newest.entries, isKeyFromBroker, acceptWithheld), gaps };
  await write(context.stdout, flags.json === true ? json(trail) : trailText(trail));
  requireComplete(gaps, () => adviceFor(gaps, proven));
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
  const cut =
    entries.length < total
      ? `; the newest ${entries.length} are shown, use --limit or --out for the rest`
      : '';
  const summary = fields([
    ['subject', subject],
    ['period', `${from} to ${to}`],
    ['entries', `${total}${cut}`],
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
