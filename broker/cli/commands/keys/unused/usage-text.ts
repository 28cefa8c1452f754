/** Formats the answer of `keys unused`: the conclusion, a row for each key, and what the log cannot show. */

import { textsOf } from '../../../../audit/history/verdict.ts';
import { advice, mention, type Text } from '../../../../common/advice.ts';
import { formatTime } from '../../../../evidence/document/format.ts';
import { paragraph, wrappedFields } from '../../../shared/layout.ts';
import { table } from '../../../shared/output.ts';
import type { KeyUsage, Note, Usage } from './usage.ts';

const NOTES: Readonly<Record<Note, Text>> = {
  new: 'it was added during the period, so its row gives that time',
  refused: 'requests for it were refused or awaited approval, so a caller may still want it',
  pool: 'it waits in a key pool, or a program has claimed it',
  published: 'verifiers may still fetch its public key',
  imported: 'other applications may use it without the broker',
  decrypts: advice`stored data may still need it; ${mention('keys outstanding')} counts ciphertexts`,
};

const USES: Readonly<Record<KeyUsage['status'], (key: KeyUsage) => string>> = {
  unused: ({ since }) => `no logged use since ${formatTime(since)}`,
  unknown: () => 'unknown: the search is incomplete',
  'broker-only': () => 'only CRLs or CSRs, signed by the broker',
  used: ({ lastUsedAt }) => `last used ${formatTime(lastUsedAt)}`,
  'log-key': () => 'reserved for signing the audit log',
  destroyed: () => 'destroyed',
};

/** In the order of the rows. */
const IDLE: readonly KeyUsage['status'][] = ['unused', 'unknown', 'broker-only'];

export function usageText(usage: Usage, isAll: boolean): string {
  const { keys, gaps, notLogged } = usage;
  const idle = IDLE.flatMap((status) => keys.filter((one) => one.status === status));
  const others = keys.filter(({ status }) => !IDLE.includes(status));
  const head = [
    ...textsOf(gaps).map((gap) => paragraph('INCOMPLETE: ', gap)),
    paragraph('', conclusion(usage)),
  ];
  const rows = idle
    .map((one) => [...cellsOf(one), one.notes.join(', ')])
    .concat(isAll ? others.map(cellsOf) : []);
  const notes = [...new Set(idle.flatMap((one) => one.notes))];
  return [
    head.join(''),
    rows.length > 0 && table(['KEY', 'CURRENT', 'USE', 'NOTES'], rows),
    wrappedFields(notes.map((note) => [note, NOTES[note]])),
    paragraph('Not logged: ', `${notLogged.join(', ')}.`),
    !isAll && others.length > 0 && `--all also lists the other keys (${others.length}).\n`,
  ]
    .filter(Boolean)
    .join('\n');
}

function cellsOf(one: KeyUsage): (string | number)[] {
  return [one.key, one.currentVersion ?? 'none', USES[one.status](one)];
}

function conclusion({ keys, since, gaps }: Usage): string {
  const total = keys.filter(({ status }) => status !== 'destroyed').length;
  const found = keys.filter(({ status }) => status === 'unused' || status === 'unknown');
  const share = `${found.length} of ${total} ${total === 1 ? 'key' : 'keys'}`;
  const time = formatTime(since, 'second');
  if (gaps.length > 0) return `It is unknown whether workloads have used ${share} since ${time}.`;
  const young = found.filter(({ notes }) => notes.includes('new')).length;
  const sentence = `${share} ${found.length === 1 ? 'has' : 'have'} no logged use since ${time}.`;
  if (young === 0) return sentence;
  return `${sentence} ${young} ${young === 1 ? 'was' : 'were'} added in that period.`;
}
