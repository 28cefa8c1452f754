/** Implements `lastmile audit relint`, which finds past typed signatures that would be denied today. */

import { hash as digest } from 'node:crypto';
import type { Command } from 'commander';
import { compileLoadedPolicy } from '../../../../../policy/decide/compile.ts';
import { withoutSchedules } from '../../../../../policy/review/without-schedules.ts';
import { commandName } from '../../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import { collect } from '../../../input/arguments.ts';
import { requireRange, timeOrAgo } from '../../../input/time.ts';
import { coverageText, incompleteText, requireComplete } from '../../../investigation/query/gap-output.ts';
import {
  ALSO,
  HISTORY,
  type HistoryFlags,
  selectsOneBroker,
} from '../../../investigation/query/open-history.ts';
import { reviewedPolicy, section } from '../../../investigation/query/reviewed-policy.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { fields } from '../../../shared/output.ts';
import { installedLinters, LINTER_OPTIONS } from './linters.ts';
import { reviewPeriod } from './pruned-period.ts';
import type { Finding } from './relinting.ts';

const OPTIONS = {
  '--since <time>': {
    help: 'start of the period: RFC 3339, or a time ago such as 12h or 90d',
    parse: timeOrAgo,
    required: true,
  },
  '--until <time>': { help: 'end of the period, exclusive; same formats as --since', parse: timeOrAgo },
  '--policy <file>':
    'check against this policy instead of the active one; required with --directory or a scoped role',
  '--certificates <path>': {
    help: 'file or directory of issued certificates to pass to the linters on the PATH; repeatable',
    parse: collect,
    default: [],
  },
  ...LINTER_OPTIONS,
  ...ALSO,
} as const;

type Flags = HistoryFlags & FlagsOf<typeof OPTIONS>;

export function addRelint(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('relint', {
    summary: 'recheck past signatures against the current policy',
    description:
      "Check a period's JWTs, certificates and DSSE envelopes against the current rules and certificate profiles, and run zlint and pkilint on the certificates. A run against a broker is recorded in the audit log. Exit code 4 if there are findings, 5 if anything could not be checked.",
    options: OPTIONS,
    examples: ['lastmile audit relint --since 90d'],
    connection: HISTORY,
    prepare({ flags, command }) {
      requireRange(flags);
      if (flags.certificates.length > 0) return;
      if (!['zlintSources', 'zlintConfig'].some((name) => command.getOptionValueSource(name) === 'cli')) {
        return;
      }
      throw new CliError(
        EXIT.usage,
        'zlint needs the certificates, but the log has only their digests: give them with --certificates',
      );
    },
    run: (opened, { flags }) => run(context, flags, opened),
    text: (report, input) => reportText(input.context, report),
    verdict({ withFindings, signatures, gaps, unchecked }) {
      if (withFindings > 0) {
        throw new CliError(EXIT.unverified, `${withFindings} of ${signatures} signatures have findings`);
      }
      requireComplete(gaps);
      if (unchecked.length > 0) {
        throw new CliError(EXIT.incomplete, 'no findings, but some signatures could not be checked');
      }
    },
  });
}

async function run(context: CliContext, flags: Flags, { history, client }: OpenHistory) {
  // Import lazily: these modules load the ASN.1 libraries, which would slow the start of other commands.
  const [{ relint }, { certificatesIn }] = await Promise.all([
    import('./relinting.ts'),
    import('./certificate-files.ts'),
  ]);
  const access = flags.policy === undefined ? await client?.audit('GetAccess', {}) : undefined;
  const { loaded, hash } = await reviewedPolicy(context, flags.policy, access);
  const linters = flags.certificates.length === 0 ? [] : await installedLinters(context, flags);
  if (flags.certificates.length > 0 && linters.length === 0)
    throw new CliError(
      EXIT.usage,
      "--certificates needs a linter, but neither zlint nor pkilint's lint_pkix_cert is on the PATH",
    );
  const now = Date.now();
  const period = { since: flags.since, until: flags.until };
  const policy = compileLoadedPolicy(withoutSchedules(loaded, now), hash);
  const files = await certificatesIn(context, flags.certificates);
  const about = selectsOneBroker(flags) ? 'selected-logs' : 'visible-entries';
  const { findings, unchecked, ...counts } = await reviewPeriod(history, { about, ...period }, (log) =>
    relint(log, period, { policy, linters, files, now }),
  );
  const summary = {
    ...period,
    policy: hash,
    linters: linters.map(({ about }) => about),
    ...counts,
    notChecked: new Set(
      unchecked.flatMap(({ entries, origin }) => entries.map((leaf) => `${leaf}@${origin}`)),
    ).size,
    findingsSha256: digest('sha256', JSON.stringify(findings)),
  };
  const recorded = await client?.audit('RecordRelint', { summary: JSON.stringify(summary) });
  return { ...summary, findings, unchecked, leafIndex: recorded?.leafIndex };
}

function reportText(context: CliContext, report: Awaited<ReturnType<typeof run>>): string {
  const head = ['COUNT', 'UNEXPIRED', 'OPERATION', 'KEY', 'WORKLOAD', 'FIRST ENTRY', 'BY', 'WHAT'];
  const cells = ({ entries, unexpired, operation, key, workload, by, what, origin }: Finding) => [
    entries.length,
    unexpired,
    operation,
    key,
    workload,
    origin ? `${entries[0]}@${origin}` : entries[0]!,
    by,
    what,
  ];
  const linters = report.linters.map(({ name, version }) => `${name} (${version})`).join(', ');
  return [
    incompleteText(report.gaps),
    fields([
      ['policy', report.policy],
      [
        'signatures',
        `${report.signatures}: ${report.withFindings} with findings, ${report.notChecked} not fully checked`,
      ],
      [
        'linters',
        linters === ''
          ? 'none ran: they need --certificates'
          : `${linters} on ${report.linted} of ${report.certificates} certificates`,
      ],
      ['audited', report.leafIndex === undefined ? 'no: this is a copy' : `entry ${report.leafIndex}`],
    ]),
    coverageText(report),
    section(context, 'Findings', head, report.findings, cells),
    report.findings.some(({ serials }) => serials.length > 0)
      ? `--json has the serial numbers for ${commandName('certificates revoke')}.\n`
      : '',
    section(context, 'Not checked', head, report.unchecked, cells),
  ].join('');
}
