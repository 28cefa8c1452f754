/** Implements `lastmile audit impact`, which reports the scope of a compromise. */

import type { Command } from 'commander';
import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { allPages } from '../../../audit/query/queries.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { containmentOf } from '../../../evidence/impact/containment.ts';
import { omittedRows } from '../../../evidence/impact/tables.ts';
import { gapAdvice } from '../../../evidence/query/gap-remedies.ts';
import { type AskedName, unknownNames, unknownNamesJson } from '../../../evidence/query/unknown-names.ts';
import { linkedPeople } from '../../../evidence/reports/linked-people.ts';
import type { ImpactQuery, Suspect } from '../../../incident/impact/report.ts';
import { writeOutput } from '../../input/files.ts';
import { impactScreen } from '../../investigation/impact/impact-screen.ts';
import { reportText } from '../../investigation/impact/report-text.ts';
import { parseImpactQuery, SELECTOR_OPTIONS } from '../../investigation/impact/selectors.ts';
import { ALSO, HISTORY } from '../../investigation/query/open-history.ts';
import { unknownNamesText } from '../../investigation/query/unknown-names-text.ts';
import { notIncludedText } from '../../reports/linked-powers-text.ts';
import { isBrief, requireComplete } from '../../reports/report-output.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { write } from '../../shared/output.ts';
import { screenText } from '../../shared/screen.ts';

const NEWLINE = Buffer.from('\n');
const NO_MATCH =
  'warning: the known-good list matches no key use, so every use counts as affected. Check that it lists this claim and covers this period\n';

export function addAuditImpact(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('impact', {
    summary: 'assess the impact of a compromise',
    description:
      'List the operations that involved a compromised identity, key or component: data keys released, content signed, decrypted or MACed, and the callers. The report also lists the keys to rotate and whether they are still in use. Selectors are repeatable, and an entry is affected if it matches any of them. Exit code 5 if the report may be incomplete.',
    options: {
      ...SELECTOR_OPTIONS,
      '--entries <file>': 'write every affected entry to this file exactly as logged, one per line',
      ...ALSO,
    },
    examples: [
      'lastmile audit impact --workload spiffe://example.org/ns/payments/sa/api --since 7d',
      'lastmile audit impact --peer 203.0.113.7 --since 7d',
      'lastmile audit impact --issuer github --claim run_id --known-good runs.txt --since 42d',
      "lastmile audit impact --firmware '<7.8.4' --key payments/jwt@1 --json",
    ],
    connection: HISTORY,
    prepare({ flags }) {
      if (flags.entries === '-') {
        throw new CliError(EXIT.usage, '--entries needs a file, because the report goes to standard output');
      }
      return parseImpactQuery(context, flags);
    },
    async run(opened, { prepared: query }) {
      const assessed = await opened.history.report((logs) => assess(logs, query));
      // A selector that matches nothing is already a gap.
      const asked = assessed.hasUnmatched ? query.suspects.flatMap(nameOf) : [];
      const linked = await linkedPeople(opened.client, query.suspects);
      return { ...assessed, linked, unknown: await unknownNames(opened, asked) };
    },
    footer: ({ unknown, linked }) => unknownNamesText(unknown) + notIncludedText(linked),
    brief: ({ merged }) => screenText(impactScreen(merged)),
    text: ({ merged, reports }, { flags }) => reportText(merged, reports, flags.limit),
    json({ merged, reports, unknown, linked }) {
      const { search, theft, notToldApart, earlierMisuseSince } = merged;
      const added = { search, theft, notToldApart, earlierMisuseSince };
      const facts = reports.length === 1 ? { ...reports[0], ...added } : { ...merged, logs: reports };
      return {
        ...containmentOf(merged),
        ...facts,
        ...(linked.length > 0 && { linkedPeople: linked }),
        ...unknownNamesJson(unknown),
      };
    },
    omissions: ({ merged }, { flags }) => (flags.json === true ? omittedRows(merged, 'raise --limit') : []),
    // The export can take long or fail, and the report must not wait for it.
    async verdict({ merged: { split }, entryLines, gaps, advice }, input) {
      const { flags } = input;
      if (split?.knownGoodUses === 0 && split.values.length > 0) await write(context.stderr, NO_MATCH);
      if (flags.entries !== undefined) await writeOutput(context, flags.entries, entryLines(), 0o600);
      // The report's counts and verdict are conclusions, so an accepted gap fails it too.
      requireComplete(gaps, advice, isBrief(input));
    },
  });
}

function nameOf({ kind, name }: Suspect): AskedName[] {
  switch (kind) {
    case 'key':
      return [{ kind, name: name.replace(/@\d+$/, '') }];
    case 'workload':
    case 'subject':
      return [{ kind: 'workload', name }];
    case 'approver':
    case 'rule':
    case 'token':
      return [{ kind, name }];
    default:
      return [];
  }
}

async function assess(logs: readonly NamedLog[], query: ImpactQuery) {
  const { assessCompromise } = await import('../../../evidence/impact/theft.ts');
  const { assessed, merged } = await assessCompromise(logs, query, Date.now());
  async function* entryLines(): AsyncGenerator<Uint8Array> {
    for (const [i, { report, affected }] of assessed.entries()) {
      const pages = allPages(logs[i]!.log, affected, { before: report.logSize, oldestFirst: true });
      for await (const { entries } of pages) {
        yield Buffer.concat(entries.flatMap(({ bytes }) => [bytes, NEWLINE]));
      }
    }
  }
  const advice = gapAdvice(assessed.flatMap(({ windowGaps }) => windowGaps));
  return {
    merged,
    reports: assessed.map(({ report }) => report),
    gaps: merged.gaps.map(String),
    advice,
    hasUnmatched: assessed.some(({ unmatched }) => unmatched.length > 0),
    entryLines,
  };
}
