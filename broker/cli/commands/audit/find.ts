/** Implements `lastmile audit find`, which traces signatures, signed files and ciphertexts to their audit entries. */

import type { Command } from 'commander';
import { distinctGaps, type Gap, unreadGaps } from '../../../audit/history/verdict.ts';
import type { Coverage } from '../../../audit/query/queries.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { asksForReads, findItems, isAboutReads, type Search } from '../../../evidence/find/find-items.ts';
import { type JudgedFinding, labelOf, uncheckedText } from '../../../evidence/find/judged-finding.ts';
import { isMade, isPartial, VERDICTS } from '../../../evidence/find/lookup.ts';
import type { ReadSearch } from '../../../evidence/find/reads/reads.ts';
import { hasReads, isOriginShown } from '../../../evidence/find/reads-summary.ts';
import { unreadApprovers } from '../../../evidence/query/approvers.ts';
import type { OpenHistory } from '../../../evidence/query/open-log.ts';
import { withSerialsIn } from '../../../evidence/query/token-names.ts';
import { namesToCheck, unknownNames, unknownNamesJson } from '../../../evidence/query/unknown-names.ts';
import { LIST_OPTIONS } from '../../input/list.ts';
import { timeOrAgo } from '../../input/time.ts';
import { findingSummary, findingsSummary } from '../../investigation/find/findings-summary.ts';
import { findingRows, findingText } from '../../investigation/find/findings-text.ts';
import { readsCsv, readsText } from '../../investigation/find/reads-text.ts';
import { readSearchItems } from '../../investigation/find/search-options.ts';
import { FORMAT } from '../../investigation/query/entry-records.ts';
import { FILTER_OPTIONS, filterFromOptions } from '../../investigation/query/filter-options.ts';
import {
  coverageText,
  requireComplete,
  requireCompleteListing,
} from '../../investigation/query/gap-output.ts';
import { ALSO, HISTORY } from '../../investigation/query/open-history.ts';
import { unknownNamesText } from '../../investigation/query/unknown-names-text.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { json } from '../../shared/output.ts';

const ONLY_READS = 'To ask only who opened it, add --operation decrypt';

type Asked = Omit<Search, 'hasBrokers'>;
type Result = Awaited<ReturnType<typeof search>>;

export function addAuditFind(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('find', {
    summary: 'show who signed a file, or who opened a ciphertext',
    description:
      'Check whether this broker produced a signature or signed a file, and show the workload, time, rule, approvers, commit, evidence and software involved. The content of a JAR, APK, Authenticode, CMS or rpm file is not checked. Filters restrict the entries that can match. Exit code 4 if an item did not come from this broker, 5 if the log is inconclusive, as when a broker of the cluster was not read, or if only a signature or a wrapped data key inside the file was found. For ciphertexts, it also shows who opened them, before or after a rewrap. With --operation decrypt, the exit code is 0 if any was opened, 4 if none was, and 5 if a read may be missing.',
    examples: [
      'lastmile audit find --signature README.sig',
      'lastmile audit find --signature app.jar',
      'lastmile audit find --file README.md --key payments/jwt',
    ],
    options: {
      '--signature <files...>':
        'signature files: raw or DER (binary, hex or base64), JWS, DSSE envelope, OpenPGP, X.509 or SSH certificate, or CRL; or a signed JAR, APK, EXE, MSI, CMS or rpm file',
      '--file <files...>':
        'files that were signed or named in an in-toto statement, or ciphertexts: binary, as text, or as the records of re-encrypt; - for standard input',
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
    prepare: async ({ flags, command }): Promise<Asked> => ({
      within: { ...filterFromOptions(command), since: flags.since },
      sought: await readSearchItems(context, flags),
      keepsAll: flags.format === 'csv',
    }),
    run: async (opened, { prepared }) =>
      search(opened, { ...prepared, within: await withSerialsIn(opened, prepared.within) }),
    text: (result, { flags }) => resultText(result, flags.digests, false),
    brief: (result, { flags }) => resultText(result, flags.digests, true),
    formats: {
      jsonl: ({ findings }) => findings.map((finding) => json(finding, 0)),
      csv: ({ findings }) =>
        findings.every(isAboutReads) ? readsCsv(findings.filter(hasReads)) : findingRows(findings, 'csv'),
    },
    omissions: ({ findings }, { prepared }) => [
      {
        what: 'later entries of the same workload, key and outcome',
        count: withoutReads(findings).reduce((sum, { count, entries }) => sum + count - entries.length, 0),
        advice: '--format csv lists them',
      },
      {
        what: 'records whose ciphertext is NULL',
        count: prepared.sought.reduce((sum, { nulls = 0 }) => sum + nulls, 0),
      },
      ...unreadApprovers(findings.flatMap(({ attributions }) => attributions)),
    ],
    footer({ findings, unknownNames: unknown = [], ...coverage }, { flags }, isBrief) {
      const names = unknownNamesText(unknown);
      if (findings.every(hasReads)) return coverageText(coverage) + names;
      if (isBrief && soleFinding(findings, flags.digests)) return coverageText(coverage) + names;
      const unchecked = flags.format === 'table' ? '' : uncheckedText(findings);
      return unchecked + summaryText(findings, coverage) + names;
    },
    json: ({ producerGaps: _producerGaps, ...result }) => result,
    verdict({ findings, producerGaps, readSearch }, { flags, prepared }) {
      const produced = withoutReads(findings);
      if (produced.length > 0) requireAllFound(context, produced, producerGaps, flags.since);
      const values = findings.filter(isAboutReads);
      if (readSearch === undefined || values.length === 0) return;
      requireOpened(context, values, readSearch);
      if (asksForReads(prepared.within)) return;
      // A release check relies on exit code 0, and anyone can copy an opened ciphertext into a file.
      throw new CliError(EXIT.incomplete, 'the file has ciphertexts, but its content was not checked', {
        advice: ONLY_READS,
      });
    },
  });
}

async function search(opened: OpenHistory, asked: Asked) {
  const found = await findItems(opened.history, { ...asked, hasBrokers: opened.brokers.length > 0 });
  const { findings, readSearch } = found;
  const partial = findings.filter(({ verdict }) => isPartial(verdict));
  const producerGaps = [...found.gaps, ...unreadGaps(partial.map(uncheckedPart))];
  const gaps = distinctGaps([...producerGaps, ...(readSearch?.gaps ?? [])]);
  const matches = findings.filter(({ count, reads }) => count > 0 || reads?.verdict === 'opened');
  const unknown = await unknownNames(opened, namesToCheck(asked.within, matches.length));
  return { ...found, gaps, producerGaps, ...unknownNamesJson(unknown) };
}

function uncheckedPart({ name, verdict }: JudgedFinding): string {
  if (verdict !== 'data-key-only') {
    return `${name} has a signature from this broker, but its content was not checked`;
  }
  return `${name} has a data key from this broker, but its content was not checked. ${ONLY_READS}`;
}

function withoutReads(findings: readonly JudgedFinding[]): JudgedFinding[] {
  return findings.filter((finding) => !isAboutReads(finding));
}

/** Who opened a value comes before who produced it. */
function resultText(result: Result, lists: readonly string[] | undefined, isBrief: boolean): string {
  const { findings, readSearch, generations } = result;
  const reads = readSearch === undefined ? [] : [readsText(findings.filter(hasReads), readSearch, isBrief)];
  const produced = findings.filter(isOriginShown);
  if (produced.length === 0) return reads.join('');
  const only = soleFinding(produced, lists);
  const all = problemsLast(produced);
  const brief = (): string => (only ? findingSummary(only) : findingsSummary(all));
  const full = (): string => (only ? findingText(only, generations) : findingRows(all, 'table'));
  return [...reads, isBrief ? brief() : full()].join('\n') + uncheckedText(produced);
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
      advice: open.every(hasReads)
        ? ONLY_READS
        : `each broker has its own log, so list all in the client profile's \`controls\`. Attempts with a lost response have no signature digest: ${lastmile`audit query --kind key-use --performed unknown`} lists them`,
    },
  );
}

/** Exits with code 5 if a read may be missing, and otherwise with 4 if no value was opened. */
function requireOpened(
  context: CliContext,
  findings: readonly JudgedFinding[],
  { gaps, isFiltered }: ReadSearch,
): void {
  const all = findings.flatMap(({ reads }) => reads ?? []);
  // A later `--since` closes no gap, because a rewrap in the gap can lead to a later read.
  const advise = (): string[] => [];
  if (all.some(({ verdict, doubts }) => verdict !== 'opened' && doubts.includes('gap'))) {
    requireComplete(gaps, advise);
  }
  requireCompleteListing(context, gaps, all.length, advise);
  const doubtful = all.filter(({ doubts }) => doubts.some((doubt) => doubt !== 'gap'));
  if (doubtful.length > 0) {
    throw new CliError(
      EXIT.incomplete,
      `reads may be missing for ${doubtful.length} of ${all.length} values`,
    );
  }
  if (all.some(({ verdict }) => verdict === 'opened')) return;
  throw new CliError(
    EXIT.unverified,
    `no value was opened${isFiltered ? ' by a request that matches the filters' : ''}`,
  );
}
