/** Shows who opened the ciphertexts in an uploaded file. */

import { lastmileLine } from '../../base/command-hint.ts';
import {
  code,
  command,
  fields,
  joined,
  notice,
  paragraph,
  plainText,
} from '../../evidence/document/builders.ts';
import type { Block, Inline, Section, Tone } from '../../evidence/document/document.ts';
import { formatCount, formatTime } from '../../evidence/document/format.ts';
import { searchLink, workloadLink } from '../../evidence/document/links.ts';
import { approversText, VERDICT_LABELS } from '../../evidence/find/judged-finding.ts';
import type { ReadSearch, Reads } from '../../evidence/find/reads/reads.ts';
import type { Requester } from '../../evidence/find/reads/requests.ts';
import {
  type Caller,
  callersOf,
  codesOf,
  conclusionOf,
  DENIED_TEXT,
  notesOf,
  openedFirst,
  readerNames,
  type ValueFinding,
} from '../../evidence/find/reads-summary.ts';
import { MAX_ROWS } from './parts.ts';

type Columns<Row> = Readonly<Record<string, (row: Row) => Inline>>;

/** Green means that the broker made the file. Anyone can start a file with an unopened ciphertext. */
const TONES: Readonly<Record<Reads['verdict'], Tone | undefined>> = {
  opened: 'bad',
  inconclusive: 'warning',
  'not-opened': undefined,
};
const CREDENTIAL_DIGITS = 12;

const WHO: Columns<Requester> = {
  Workload: ({ workload }) => workloadLink(workload),
  'On behalf of': ({ onBehalfOf = '' }) => onBehalfOf,
  Credential: credentialLink,
  Address: ({ peer = '' }) => peer,
  Reason: ({ reason = '' }) => reason,
  First: ({ firstAt, leaf, origin }) => [`${formatTime(firstAt, 'second')} `, { leaf, log: origin }],
};

const VALUES: Columns<ValueFinding> = {
  Value: ({ name }) => name,
  Verdict: ({ reads: { verdict } }) => {
    const text = VERDICT_LABELS[verdict].toLowerCase();
    const tone = TONES[verdict];
    return tone === undefined ? text : { text, tone };
  },
  'Opened by': ({ reads }) => joined(readerNames(reads).map(workloadLink)),
  Limits: ({ reads }) => codesOf(reads).join(', '),
};

export function readSections(findings: readonly ValueFinding[], search: ReadSearch, nulls = 0): Section[] {
  const sorted = openedFirst(findings);
  const only = findings.length === 1 ? findings[0] : undefined;
  const callers: Columns<Caller> = {
    ...WHO,
    Last: ({ lastAt }) => formatTime(lastAt, 'second'),
    'Approved by': ({ approvers = [], unreadVotes = [] }) => approversText({ approvers, unreadVotes }),
    Requests: ({ count }) => formatCount(count),
    Values: ({ values }) => (only ? '' : formatCount(values)),
  };
  const tone = TONES[sorted[0]?.reads.verdict ?? 'inconclusive'];
  const conclusion = sentenceCase(conclusionOf(findings, search));
  const skipped =
    nulls === 0 ? [] : [`Not included: ${formatCount(nulls)} records whose ciphertext is NULL.`];
  const notes = [...notesOf(findings), ...skipped];
  const denied = table(search.denied, WHO);
  const sections: Section[] = [
    { blocks: [tone === undefined ? paragraph(conclusion) : notice(tone, conclusion)] },
    { title: 'Opened by', blocks: table(callersOf(findings, 'readers'), callers) },
    { title: 'Refused, with no plaintext', blocks: table(callersOf(findings, 'refused'), callers) },
    { title: 'Denied', blocks: denied.length === 0 ? [] : [paragraph(DENIED_TEXT), ...denied] },
    { title: 'Limits of this answer', blocks: notes.length === 0 ? [] : [{ type: 'list', items: notes }] },
    only
      ? { title: 'History', blocks: historyOf(only.reads) }
      : { title: 'Values', blocks: table(sorted, VALUES) },
  ];
  return sections.filter(({ blocks }) => blocks.length > 0);
}

/** Writes a verdict's capitals as the start of a sentence. */
export function sentenceCase(text: string): string {
  const lowered = text.replace(/^[A-Z ]+\b/, (label) => label.toLowerCase());
  return lowered.charAt(0).toUpperCase() + lowered.slice(1);
}

function credentialLink({ credential, firstAt, lastAt }: Requester): Inline {
  if (credential === undefined) return '';
  const until = new Date(Date.parse(lastAt) + 1).toISOString();
  return code(
    `${credential.slice(0, CREDENTIAL_DIGITS)}…`,
    searchLink({ credential, since: firstAt, until }),
  );
}

function historyOf({ sealed, rewraps }: Reads): Block[] {
  if (sealed === undefined) return [];
  const { workload, firstAt, leaf, origin } = sealed;
  const when = [`${formatTime(firstAt, 'second')} `, { leaf, log: origin }];
  const followed = rewraps === 0 ? '0' : `${formatCount(rewraps)}; reads of every copy count`;
  return [
    fields([
      ['Sealed by', workloadLink(workload)],
      ['Time', when],
      ['Rewraps', followed],
    ]),
  ];
}

/** Leaves out the columns without a value. Returns no block without rows. */
function table<Row>(rows: readonly Row[], all: Columns<Row>): Block[] {
  if (rows.length === 0) return [];
  const shown = rows.slice(0, MAX_ROWS);
  const columns = Object.entries(all).filter(([, cell]) => shown.some((row) => plainText(cell(row)) !== ''));
  const block: Block = {
    type: 'table',
    columns: columns.map(([name]) => name),
    rows: shown.map((row) => columns.map(([, cell]) => cell(row))),
    empty: '',
  };
  if (shown.length === rows.length) return [block];
  const purpose = `Showing ${shown.length} of ${formatCount(rows.length)} rows. To list them all`;
  return [block, command(purpose, lastmileLine`audit find --file FILE --operation decrypt`)];
}
