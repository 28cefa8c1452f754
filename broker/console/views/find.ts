/** Shows the verdict of `audit find` for an uploaded file: who signed it, or who opened it. */

import { gapText } from '../../audit/history/gap-advice.ts';
import { History } from '../../audit/history/history.ts';
import { claimOf, textsOf, verdictOf } from '../../audit/history/verdict.ts';
import { logsOf } from '../../audit/query/multi-log.ts';
import type { LogQueries } from '../../audit/query/queries.ts';
import { code, type Fields, joined, notice, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document, Section, Tone } from '../../evidence/document/document.ts';
import { type Found, findItems } from '../../evidence/find/find-items.ts';
import { approversText, type JudgedFinding, verdictText } from '../../evidence/find/judged-finding.ts';
import { hasReads, isOriginShown } from '../../evidence/find/reads-summary.ts';
import type { SearchItem } from '../../evidence/find/search-item.ts';
import type { Attribution } from '../../evidence/query/attribution.ts';
import { TokenNames } from '../../evidence/query/token-names.ts';
import { entryFields } from './entry.ts';
import { readSections, sentenceCase } from './find-reads.ts';
import { entryTable } from './parts.ts';
import type { ViewRequest } from './view.ts';

const LABEL =
  'Drop or choose a signed file, signature, JWT or certificate. For a ciphertext or exported rows, the answer is who opened them. Only digests leave this machine.';
const FILE = { name: 'file', label: LABEL, input: 'file' } as const;
const NO_APPROVAL = 'nobody: this use cites no approval';
const ONLY_THE_SIGNATURE =
  'Made here: this broker produced the signature. Anything in the file that it does not cover was not checked';

export const UPLOAD_FORM: Section = {
  title: 'Who signed this?',
  blocks: [{ type: 'form', action: '/find', submit: 'Find the signer', fields: [FILE] }],
};

export async function find({ client, log, upload, params }: ViewRequest): Promise<Document> {
  if (upload === undefined) {
    return formPage(
      params.has('upload') ? 'The console no longer has that file. Choose it again' : 'Choose a file first',
    );
  }
  if ('problem' in upload) return formPage('The file was not searched for', upload.problem);
  const { item } = upload;
  const { findings, gaps, readSearch, isExtracted } = await findFile(log, item);
  const tokens = await TokenNames.read({ log, client });
  const allGaps = [...gaps, ...(readSearch?.gaps ?? [])];
  const isAbsent = findings.some(
    ({ verdict, reads }) => verdict === 'not-found' || reads?.verdict === 'inconclusive',
  );
  const { blocking, noted } = verdictOf(allGaps, claimOf(isAbsent ? 0 : findings.length));
  const notes = noted.map((gap) => paragraph(['Note: ', gapText(gap)]));
  return {
    title: readSearch === undefined ? 'Signer' : 'Readers',
    subtitle: [code(item.name), ', searched for in the whole log'],
    gaps: textsOf(blocking),
    sections: [
      ...(readSearch === undefined ? [] : readSections(findings.filter(hasReads), readSearch, item.nulls)),
      ...findings
        .filter(isOriginShown)
        .map((one) => ({ title: one.name, blocks: resultOf(one, tokens, isExtracted) })),
      ...(notes.length === 0 ? [] : [{ blocks: notes }]),
      UPLOAD_FORM,
    ],
  };
}

function formPage(subtitle: string, problem?: string): Document {
  const failure = problem === undefined ? [] : [{ blocks: [notice('bad', problem)] }];
  return { title: 'Search', subtitle, gaps: [], sections: [...failure, UPLOAD_FORM] };
}

/** Where `audit find --file` advises `--signature`, the console takes that step itself. */
async function findFile(
  log: LogQueries,
  item: SearchItem,
): Promise<Found & { readonly isExtracted: boolean }> {
  const history = new History(logsOf(log));
  const search = { within: {}, hasBrokers: true, include: 'query it with --directory DIR' };
  const found = await findItems(history, { ...search, sought: [item] });
  if (item.signatures === undefined || found.findings[0]?.verdict !== 'signature-only') {
    return { ...found, isExtracted: false };
  }
  return { ...(await findItems(history, { ...search, sought: item.signatures })), isExtracted: true };
}

/** @param isExtracted the finding is about a signature that anyone could have copied into the file */
function resultOf(finding: JudgedFinding, tokens: TokenNames, isExtracted: boolean): Block[] {
  const { verdict, isConclusive, count, entries, attributions, uncheckedContent } = finding;
  if (verdict === 'not-found') {
    const text = isConclusive
      ? 'Not found: the audit log has no record of producing or signing it.'
      : 'Inconclusive: no entry matches, but the search was incomplete, so a broker may still have produced or signed it.';
    return [notice(toneOf(finding), text)];
  }
  const isPart = isExtracted && verdict === 'made';
  const heading = isPart ? ONLY_THE_SIGNATURE : sentenceCase(verdictText(finding));
  const repeats = count > entries.length ? ' The first entry of each workload, key and outcome follows.' : '';
  const check = uncheckedContent ? [' To check the content: ', code(uncheckedContent.verifyWith)] : '';
  const approvers = new Map(entries.map((entry, i) => [entry, approversText(attributions[i])]));
  const details =
    entries.length > 1
      ? entryTable(entries, '', { 'Approved by': (entry) => approvers.get(entry) || 'nobody' })
      : entries.map((entry) => entryFields(entry, tokens, attributionFields(attributions[0])));
  return [notice(isPart ? 'warning' : toneOf(finding), [`${heading}.${repeats}`, check]), ...details];
}

function toneOf({ verdict, isConclusive }: JudgedFinding): Tone {
  if (verdict === 'made') return 'good';
  if (verdict === 'claimed') return 'warning';
  return isConclusive ? 'bad' : 'warning';
}

function attributionFields(attribution: Attribution | undefined): Fields {
  const commits = [...new Set(attribution?.commits.map(({ commit }) => commit))];
  const approved: Fields = [['Approved by', approversText(attribution) || NO_APPROVAL]];
  return commits.length === 0
    ? approved
    : [...approved, ['Commit', joined(commits.map((commit) => code(commit)))]];
}
