/** Implements `lastmile audit mine`, with which a workload reads its own entries and verifies that none is missing. */

import type { Command } from 'commander';
import type { BundledEntry } from '../../../audit/tlog/bundle/section.ts';
import type { ProvenBundle } from '../../../audit/tlog/bundle/verify-bundle.ts';
import { positiveInteger } from '../../input/arguments.ts';
import { readChunks, writeOutput } from '../../input/files.ts';
import { moment } from '../../input/moment.ts';
import { verifierKeyOption } from '../../input/verifier-key.ts';
import { givenTrust, type TrustFlags, witnessPolicyOption } from '../../input/witness-policy.ts';
import { asWorkload, type ConnectionFlags, withConnection } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, write } from '../../shared/output.ts';
import { requireComplete } from '../query/completeness.ts';
import { entryTable } from '../query/entry-table.ts';
import { checkBundle, gapsOfBundle } from './check.ts';
import { bundlePath, fetchBundle, PAGE_TIMEOUT_SECONDS } from './fetch.ts';
import { entriesInWords, ownStatements } from './statements.ts';
import { requireProven } from './verify.ts';

interface Flags extends ConnectionFlags, TrustFlags {
  readonly from?: string;
  readonly to?: string;
  readonly limit: number;
  readonly out?: string;
}

export function addAuditMine(audit: Command, context: CliContext): void {
  const command = audit
    .command('mine')
    .summary("a workload's own trail, proven complete")
    .description(
      "The caller's own entries at one broker, newest first, after checking the proof that they are all. For workloads: it needs no role. Refusals, failures and what was done for another subject are counted and not shown, because their entries say more than the caller was told. Exit code 4 when the proof does not hold.",
    )
    .option('--from <time>', 'RFC 3339 with its offset, or how long ago: 15m, 2h, 7d; default 1h', moment)
    .option('--to <time>', 'likewise, and exclusive; default and at most: now', moment)
    .option('--limit <n>', 'how many to print; all are checked', positiveInteger, 50)
    .option('--out <file>', 'keep all of them with their proofs, as a bundle', bundlePath)
    .addOption(verifierKeyOption("the log's key, or @FILE; default: as the broker names it"))
    .addOption(witnessPolicyOption())
    .addHelpText('after', '\nExample:\n  lastmile audit mine --as payments --from 24h\n')
    .action(async (flags: Flags) => {
      const trust = await givenTrust(context, flags);
      const { from = moment('1h'), to, limit, out } = flags;
      const newest: BundledEntry[] = [];
      let seen = 0;
      const checked = await asWorkload(context, flags, async (client) => {
        const { chunks, namedKeys } = await fetchBundle([(question) => client.getTrail(question)], {
          from,
          to,
          now: Date.now(),
        });
        if (out !== undefined) await writeOutput(context, out, chunks, 0o600);
        const believed = { ...trust, verifierKeys: trust.verifierKeys ?? namedKeys };
        return await checkBundle(out === undefined ? chunks : readChunks(context, out), believed, (entry) => {
          newest[seen++ % limit] = entry;
        });
      });
      const proven = await requireProven(context, flags, checked);
      const gaps = gapsOfBundle(proven);
      const trail = { ...trailOf(proven, newest, trust.verifierKeys === undefined), gaps };
      await write(context.stdout, flags.json === true ? json(trail) : trailText(trail));
      requireComplete(gaps);
    });
  withConnection(command, context, PAGE_TIMEOUT_SECONDS);
}

function trailOf(report: ProvenBundle, newest: readonly BundledEntry[], isKeyFromBroker: boolean) {
  const { subject, from, to, logs } = report;
  const { inPeriod: total, withheld, isWitnessed } = logs[0]!;
  const entries = newest.toSorted((a, b) => b.leafIndex - a.leafIndex);
  return {
    subject,
    from,
    to,
    total,
    withheld,
    isWitnessed,
    isKeyFromBroker,
    ...ownStatements(report, isKeyFromBroker),
    entries,
  };
}

function trailText({
  subject,
  from,
  to,
  total,
  withheld,
  proves,
  doesNotProve,
  entries,
}: ReturnType<typeof trailOf>): string {
  const cut =
    entries.length < total ? `; the newest ${entries.length} are shown, --limit or --out has the rest` : '';
  const summary = fields([
    ['subject', subject],
    ['period', `${from} to ${to}`],
    ['entries', `${total}${cut}`],
    [
      'withheld',
      withheld === 0
        ? ''
        : `${entriesInWords(withheld)} more, such as refusals: their number is proven, their content is for auditors`,
    ],
    ['proves', proves],
    ['does not prove', doesNotProve],
  ]);
  return entries.length === 0 ? summary : `${entryTable(entries)}\n${summary}`;
}
