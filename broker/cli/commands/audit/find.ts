/** Implements `lastmile audit find`, which traces signatures and signed files to their audit entries. */

import type { Command } from 'commander';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import { type Gap, unreadGaps, verdictOf } from '../../../audit/history/verdict.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { type Coverage, firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { withListOptions } from '../../input/list.ts';
import { timeOrAgo } from '../../input/time.ts';
import { attributor, ownLog } from '../../investigation/find/attribution.ts';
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
import {
  readSearchItems,
  type SearchItem,
  type SearchItemFlags,
} from '../../investigation/find/search-items.ts';
import { type Format, formatOption } from '../../investigation/query/entry-records.ts';
import { filterFromOptions, withFilterOptions } from '../../investigation/query/filter-options.ts';
import {
  coverageText,
  requireComplete,
  requireCompleteListing,
} from '../../investigation/query/gap-output.ts';
import {
  alsoOption,
  type HistoryFlags,
  type OpenHistory,
  withHistory,
  withLogOptions,
} from '../../investigation/query/open-history.ts';
import type { CliContext } from '../../shared/context.ts';
import { json, write } from '../../shared/output.ts';

interface Flags extends HistoryFlags, SearchItemFlags {
  readonly format: Format;
  readonly since?: string;
}

export function addAuditFind(audit: Command, context: CliContext): void {
  const command = audit
    .command('find')
    .summary('trace a signature or signed file to its entry')
    .description(
      'Check whether this broker produced a signature or signed a file, and show the workload, time, rule, approvers, commit, evidence and software involved. The content of a JAR, APK, Authenticode, CMS or rpm file is not checked. Filters restrict the entries that can match. Exit code 4 if an item did not come from this broker, 5 if the log is inconclusive, as when a broker of the cluster was not read, or if --file finds only a signature or a wrapped data key inside the file.',
    )
    .option(
      '--signature <files...>',
      'signature files: raw or DER (binary, hex or base64), JWS, DSSE envelope, OpenPGP, X.509 or SSH certificate, or CRL; or a signed JAR, APK, EXE, MSI, CMS or rpm file',
    )
    .option('--file <files...>', 'files that were signed or named in an in-toto statement, or ciphertexts')
    .option('--digest <digests...>', 'SHA-256 digests of such files, in hex or base64')
    .option('--digests <files...>', 'lists of digests: sha256sum output, CSV or JSON; - for standard input')
    .option('--since <time>', 'search only from this time: RFC 3339, or a time ago such as 7d', timeOrAgo)
    .addOption(formatOption())
    .addOption(alsoOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile audit find --signature README.sig\n  lastmile audit find --signature app.jar\n  lastmile audit find --file README.md --key payments/jwt\n',
    )
    .action(async (flags: Flags) => {
      const within = { ...filterFromOptions(command), since: flags.since };
      const sought = await readSearchItems(context, flags);
      const { findings, generations, ...coverage } = await withHistory(context, flags, command, (opened) =>
        search(opened, sought, within),
      );
      if (flags.json === true) await write(context.stdout, json({ findings, generations, ...coverage }));
      else {
        await write(context.stdout, findingsText(findings, generations, flags));
        await write(flags.format === 'table' ? context.stdout : context.stderr, uncheckedText(findings));
        await write(context.stderr, summaryText(findings, coverage));
      }
      requireAllFound(context, findings, coverage.gaps, flags.since);
    });
  withLogOptions(withFilterOptions(withListOptions(command)), context);
}

async function search({ history, brokers }: OpenHistory, sought: readonly SearchItem[], within: Filter) {
  // Whoever names several logs of a running cluster asks about all of it.
  const ifAllFound = history.isMerged && brokers.length > 0 ? 'visible-entries' : 'matches';
  const { found, gaps } = await history.ask(
    (log) => trace(log, sought, within),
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
  return { ...found, findings, gaps };
}

async function trace(log: LogQueries, sought: readonly SearchItem[], within: Filter) {
  const found = await lookUp(log, sought, within);
  const attribute = attributor(log);
  const findings = [];
  for (const finding of found.findings) {
    const attributions = [];
    for (const entry of finding.entries) attributions.push(await attribute(entry));
    findings.push({ ...finding, attributions });
  }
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

function findingsText(
  findings: readonly JudgedFinding[],
  generations: Generations,
  { format, digests }: Flags,
): string {
  if (format === 'jsonl') return findings.map((finding) => json(finding, 0)).join('');
  if (format === 'csv') return findingRows(findings, format);
  if (findings.length === 1 && digests === undefined) return findingText(findings[0]!, generations);
  // Print problems last, so that they stay on screen after a long table.
  return findingRows(
    findings.toSorted((a, b) => VERDICTS.indexOf(a.verdict) - VERDICTS.indexOf(b.verdict)),
    format,
  );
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
