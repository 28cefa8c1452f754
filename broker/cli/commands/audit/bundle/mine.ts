/** Implements `lastmile audit mine`, with which a workload reads its own entries and verifies that none is missing. */

import type { Command } from 'commander';
import type { BundledEntry } from '../../../../audit/tlog/bundle/section.ts';
import type { ProvenBundle } from '../../../../audit/tlog/bundle/verify-bundle.ts';
import { positiveInteger } from '../../../input/arguments.ts';
import { readChunks, writeOutput } from '../../../input/files.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { verifierKeyOption } from '../../../input/verifier-key.ts';
import { readTrustOptions, type TrustFlags, witnessPolicyOption } from '../../../input/witness-policy.ts';
import { entryTable } from '../../../investigation/query/entry-table.ts';
import { requireComplete } from '../../../investigation/query/gap-output.ts';
import { type ConnectionFlags, withConnection, withWorkloadClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fields, json, write } from '../../../shared/output.ts';
import { checkBundle, gapsOfBundle } from './check.ts';
import { bundlePath, fetchBundle, PAGE_TIMEOUT_SECONDS } from './fetch.ts';
import { ownStatements } from './statements.ts';
import { requireValidBundle } from './verify.ts';
import { acceptWithheldOption, formatEntryCount, type WithheldFlags } from './withheld.ts';

interface Flags extends ConnectionFlags, TrustFlags, WithheldFlags {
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
      "Show the calling workload's entries at one broker, newest first, after verifying that none is missing. No role is required. Denials, failures and requests on behalf of another subject are only counted, because their entries reveal more than the caller's response did. Exit code 4 if the proof is invalid. Withheld items do not change the exit code, but audit verify on the saved trail exits 5 for them.",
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
      verifierKeyOption('verifier key of the log, or @FILE; default: the key that the broker reports'),
    )
    .addOption(witnessPolicyOption())
    .addOption(acceptWithheldOption())
    .addHelpText('after', '\nExample:\n  lastmile audit mine --as payments --from 24h\n')
    .action(async (flags: Flags) => {
      const trust = await readTrustOptions(context, flags);
      const { from = timeOrAgo('1h'), to, limit, out, acceptWithheld: acceptsWithheld = false } = flags;
      const newest: BundledEntry[] = [];
      let seen = 0;
      const checked = await withWorkloadClient(context, flags, async (client) => {
        const { chunks, namedKeys } = await fetchBundle([(query) => client.getTrail(query)], {
          from,
          to,
          now: Date.now(),
        });
        if (out !== undefined) await writeOutput(context, out, chunks, 0o600);
        const effectiveTrust = { ...trust, acceptsWithheld, verifierKeys: trust.verifierKeys ?? namedKeys };
        return await checkBundle(
          out === undefined ? chunks : readChunks(context, out),
          effectiveTrust,
          (entry) => {
            newest[seen++ % limit] = entry;
          },
        );
      });
      const proven = await requireValidBundle(context, flags, checked);
      const gaps = gapsOfBundle(proven);
      const report: ProvenBundle = gaps.length === 0 ? proven : { ...proven, verdict: 'incomplete' };
      const trail = { ...trailOf(report, newest, trust.verifierKeys === undefined, acceptsWithheld), gaps };
      await write(context.stdout, flags.json === true ? json(trail) : trailText(trail));
      requireComplete(gaps, () =>
        proven.logs.map(({ provenSince }) => `to ask only about this log, use --from ${provenSince}`),
      );
    });
  withConnection(command, context, PAGE_TIMEOUT_SECONDS);
}

function trailOf(
  report: ProvenBundle,
  newest: readonly BundledEntry[],
  isKeyFromBroker: boolean,
  acceptsWithheld: boolean,
) {
  const { verdict, subject, from, to, logs } = report;
  const { inPeriod: total, withheld, isWitnessed } = logs[0]!;
  const entries = newest.toSorted((a, b) => b.leafIndex - a.leafIndex);
  return {
    verdict,
    subject,
    from,
    to,
    total,
    withheld,
    isWitnessed,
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
