/** Summarises the results of `audit find` for a terminal: who signed, and who approved. */

import type { Entry } from '../../../audit/entry/entry-format.ts';
import { valuesOf } from '../../../audit/query/dimensions.ts';
import { originOf } from '../../../audit/query/multi-log.ts';
import { formatTime } from '../../../evidence/document/format.ts';
import {
  approversText,
  headingOf,
  type JudgedFinding,
  labelOf,
  useLabel,
} from '../../../evidence/find/judged-finding.ts';
import type { Attribution } from '../../../evidence/query/attribution.ts';
import { emergencyText } from '../../../evidence/query/emergency.ts';
import { fittedTable, paragraph, wrappedFields } from '../../shared/layout.ts';

export function findingSummary(finding: JudgedFinding): string {
  const heading = paragraph('', headingOf(finding), 2);
  if (finding.entries.length === 0) return heading;
  const uses = finding.entries.map((entry, i) => useText(entry, finding.attributions[i]));
  return [
    heading,
    ...uses,
    '--details adds the evidence, the token, the software and how to prove it.\n',
  ].join('\n');
}

export function findingsSummary(findings: readonly JudgedFinding[]): string {
  const rows = findings.flatMap((finding) => {
    if (finding.entries.length === 0) return [[labelOf(finding), finding.name, '', '', '']];
    return finding.entries.map((entry, i) => [
      useLabel(finding, entry),
      finding.name,
      approversText(finding.attributions[i]) || '-',
      entry.key ?? '',
      entry.subject,
    ]);
  });
  return fittedTable(['VERDICT', 'NAME', 'APPROVED BY', 'KEY', 'WORKLOAD'], rows);
}

function useText(entry: Entry, attribution: Attribution | undefined): string {
  const origin = originOf(entry);
  return wrappedFields([
    ['approved by', approversText(attribution) || 'nobody: this use cites no approval'],
    ['emergency', emergencyText(entry)],
    ['requested by', entry.subject],
    ['on behalf of', valuesOf(entry, 'onBehalfOf')],
    ['when', formatTime(entry.time, 'second')],
    ['failed', entry.reason ? `${entry.reason}; key used: ${entry.performed}` : ''],
    ['key', `${entry.key}, version ${entry.version}`],
    ['rule', valuesOf(entry, 'rule').join(', ')],
    ['commit', [...new Set(attribution?.commits.map(({ commit }) => commit))]],
    ['entry', origin ? `${entry.leaf} in ${origin}` : String(entry.leaf)],
  ]);
}
