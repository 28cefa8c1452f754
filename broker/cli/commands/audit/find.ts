/** Implements `lastmile audit find`, which traces signatures and signed files to their audit entries. */

import type { Command } from 'commander';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import { type Gap, unreadGaps, verdictOf } from '../../../audit/history/verdict.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { type Coverage, firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { LIST_OPTIONS } from '../../input/list.ts';
import { timeOrAgo } from '../../input/time.ts';
import { attributor, ownLog } from '../../investigation/find/attribution.ts';
import { findingSummary, findingsSummary } from '../../investigation/find/findings-summary.ts';
import {
  findingRows,
  findingText,
  type Generations,
  generationId,
  type JudgedFinding,
  labelOf,
  uncheckedText,
} from '../../investigation/find/findings-text.ts';
import { type Finding, isMade, isPartial, lookUp, VERDICTS } from '../../investigation/find/lookup.ts';
import { readSearchItems, type SearchItem } from '../../investigation/find/search-items.ts';
import { unreadApprovers } from '../../investigation/query/approvers.ts';
import { FORMAT } from '../../investigation/query/entry-records.ts';
import { FILTER_OPTIONS, filterFromOptions } from '../../investigation/query/filter-options.ts';
import {
  coverageText,
  requireComplete,
  requireCompleteListing,
} from '../../investigation/query/gap-output.ts';
import { ALSO, HISTORY, type OpenHistory } from '../../investigation/query/open-history.ts';
import { withSerialsIn } from '../../investigation/query/token-names.ts';
import {
  namesToCheck,
  unknownNames,
  unknownNamesJson,
  unknownNamesText,
} from '../../investigation/query/unknown-names.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { json } from '../../shared/output.ts';

interface Search {
  readonly sought: readonly SearchItem[];
  readonly within: Filter;
  readonly keepsAll: boolean;
}

export function addAuditFind(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('find', {
    summary: 'trace a signature or signed file to its entry',
    description:
      'Check whether this broker produced a signature or signed a file, and show the workload, time, rule, approvers, commit, evidence and software involved. The content of a JAR, APK, Authenticode, CMS or rpm file is not checked. Filters restrict the entries that can match. Exit code 4 if an item did not come from this broker, 5 if the log is inconclusive, as when a broker of the cluster was not read, or if --file finds only a signature or a wrapped data key inside the file.',
    examples: [
      'lastmile audit find --signature README.sig',
      'lastmile audit find --signature app.jar',
      'lastmile audit find --file README.md --key payments/jwt',
    ],
    options: {
      '--signature <files...>':
        'signature files: raw or DER (binary, hex or base64), JWS, DSSE envelope, OpenPGP, X.509 or SSH certificate, or CRL; or a signed JAR, APK, EXE, MSI, CMS or rpm file',
      '--file <files...>': 'files that were signed or named in an in-toto statement, or ciphertexts',
      '--digest <digests...>': 'SHA-256 digests of such files, in hex or base64, or IMAGE@sha256:HEX',
      '--digests <files...>': 'lists of digests: sha256sum output, CSV or JSON; - for standard input',
      '--since <time>': {
        help: 'search only from this time: RFC 3339, or a time ago such as 7d',
        parse: timeOrAgo,
      },
      '--format <name>': FORMAT,
      ...ALSO,
      ...LIST_OPTIONS,
      ...FILTER_OPTIONS,
    },
    connection: HISTORY,
    prepare: async ({ flags, command }): Promise<Search> => ({
      within: { ...filterFromOptions(command), since: flags.since },
      sought: await readSearchItems(context, flags),
      keepsAll: flags.format === 'csv',
    }),
    run: async (opened, { prepared }) =>
      search(opened, { ...prepared, within: await withSerialsIn(opened, prepared.within) }),
    text({ findings, generations }, { flags }) {
      const only = soleFinding(findings, flags.digests);
      const text = only ? findingText(only, generations) : findingRows(problemsLast(findings), 'table');
      return text + uncheckedText(findings);
    },
    brief({ findings }, { flags }) {
      const only = soleFinding(findings, flags.digests);
      const text = only ? findingSummary(only) : findingsSummary(problemsLast(findings));
      return text + uncheckedText(findings);
    },
    formats: {
      jsonl: ({ findings }) => findings.map((finding) => json(finding, 0)),
      csv: ({ findings }) => findingRows(findings, 'csv'),
    },
    omissions: ({ findings }) => [
      {
        what: 'later entries of the same workload, key and outcome',
        count: findings.reduce((sum, { count, entries }) => sum + count - entries.length, 0),
        advice: '--format csv lists them',
      },
      ...unreadApprovers(findings.flatMap(({ attributions }) => attributions)),
    ],
    footer({ findings, unknownNames: unknown = [], ...coverage }, { flags }, isBrief) {
      const names = unknownNamesText(unknown);
      if (isBrief && soleFinding(findings, flags.digests)) return coverageText(coverage) + names;
      const unchecked = flags.format === 'table' ? '' : uncheckedText(findings);
      return unchecked + summaryText(findings, coverage) + names;
    },
    verdict: ({ findings, gaps }, { flags }) => requireAllFound(context, findings, gaps, flags.since),
  });
}

async function search(opened: OpenHistory, asked: Search) {
  const { history, brokers } = opened;
  const { sought, within } = asked;
  // Whoever names several logs of a running cluster asks about all of it.
  const ifAllFound = history.isMerged && brokers.length > 0 ? 'visible-entries' : 'matches';
  const { found, gaps } = await history.ask(
    (log) => trace(log, asked),
    ({ findings }) => ({
      about: findings.some(({ verdict }) => verdict === 'not-found') ? 'all-entries' : ifAllFound,
      since: within.since,
    }),
  );
  const isWholeLog = verdictOf(gaps, 'absence').status === 'complete';
  const findings = found.findings.map((one, i) => ({ ...one, ...judge(one, sought[i], isWholeLog) }));
  const missed = sought.filter((_, i) => findings[i]?.verdict === 'not-found');
  gaps.push(...unreadGaps(missed.flatMap(({ doubt }) => doubt ?? [])));
  for (const { name, verdict } of findings.filter((finding) => isPartial(finding.verdict))) {
    const part = verdict === 'data-key-only' ? 'a data key' : 'a signature';
    gaps.push(...unreadGaps([`${name} has ${part} from this broker, but its content was not checked`]));
  }
  const matches = findings.length - missed.length;
  const unknown = await unknownNames(opened, namesToCheck(within, matches));
  return { ...found, findings, gaps, ...unknownNamesJson(unknown) };
}

async function trace(log: LogQueries, { sought, within, keepsAll }: Search) {
  const found = await lookUp(log, sought, within, { keepsAll });
  const entries = found.findings.flatMap((finding) => finding.entries);
  const attribute = await attributor(log, entries);
  const findings = found.findings.map((one) => ({ ...one, attributions: one.entries.map(attribute) }));
  return { ...found, findings, generations: await generationsOf(log, findings) };
}

function judge(
  { verdict }: Finding,
  item: SearchItem | undefined,
  isWholeLog: boolean,
): Pick<JudgedFinding, 'isConclusive' | 'uncheckedContent'> {
  const { doubt, isSignature, verifyWith } = item ?? {};
  const unchecked = verifyWith === undefined ? {} : { uncheckedContent: { verifyWith } };
  if (verdict === 'not-found') return { isConclusive: isWholeLog && doubt === undefined };
  if (isPartial(verdict)) return { isConclusive: false, ...unchecked };
  // A file that matches by its own digest needs no further check.
  return { isConclusive: verdict !== 'attempted', ...(isSignature && unchecked) };
}

async function generationsOf(log: LogQueries, findings: readonly Finding[]): Promise<Generations> {
  const generations: Record<string, Entry['detail']> = {};
  for (const entry of findings.flatMap(({ entries }) => entries)) {
    const from = entry.generation;
    if (from === undefined || generationId(entry) in generations) continue;
    const own = ownLog(log, entry);
    const { entries } = await firstEntries(own, { kind: 'software-generation' }, { from, before: from + 1 });
    generations[generationId(entry)] = entries[0]?.entry.detail;
  }
  return generations;
}

/** A list of digests gets a table even if it has one line. */
function soleFinding(
  findings: readonly JudgedFinding[],
  lists: readonly string[] | undefined,
): JudgedFinding | undefined {
  return findings.length === 1 && lists === undefined ? findings[0] : undefined;
}

/** Problems then stay on screen after a long table. */
function problemsLast(findings: readonly JudgedFinding[]): JudgedFinding[] {
  return findings.toSorted((a, b) => VERDICTS.indexOf(a.verdict) - VERDICTS.indexOf(b.verdict));
}

function summaryText(findings: readonly JudgedFinding[], coverage: Coverage): string {
  const groups = Map.groupBy(findings, labelOf);
  const counts = [...groups].map(([label, { length }]) => `${length} ${label.toLowerCase()}`);
  return `${counts.join(', ')}, in a log of ${coverage.logSize} entries\n${coverageText(coverage)}`;
}

/** Exits with code 4 on a conclusive failure, otherwise 5. A missing item is conclusive only in a complete log. */
function requireAllFound(
  context: CliContext,
  findings: readonly JudgedFinding[],
  gaps: readonly Gap[],
  since: string | undefined,
): void {
  const open = findings.filter(({ verdict }) => !isMade(verdict) && !isPartial(verdict));
  // A missing broker may have signed the same content for another workload.
  if (open.length === 0) {
    const relevant = gaps.filter(({ cause, accepted }) => cause === 'unread' || accepted !== undefined);
    requireCompleteListing(context, relevant, findings.length);
    return;
  }
  const isCertain = open.some(({ isConclusive }) => isConclusive);
  if (!isCertain) requireComplete(gaps);
  const period = since === undefined ? '' : ` since ${since}`;
  throw new CliError(
    isCertain ? EXIT.unverified : EXIT.incomplete,
    `${open.length} of ${findings.length} not recorded as produced by this broker${period}${isCertain ? '' : ', but the search is inconclusive'}`,
    {
      advice: `each broker has its own log, so list all in the client profile's \`controls\`. Attempts with a lost response have no signature digest: ${lastmile`audit query --kind key-use --performed unknown`} lists them`,
    },
  );
}
