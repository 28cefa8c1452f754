/** Formats the results of `audit find` as text, a table or CSV. */

import { vendorFirmware } from '../../../../hsm-adapters/firmware.ts';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import { evidenceOf, valuesOf } from '../../../audit/query/dimensions.ts';
import { originOf } from '../../../audit/query/multi-log.ts';
import { lastmile } from '../../../base/command-hint.ts';
import {
  approversText,
  type Generations,
  generationId,
  headingOf,
  type JudgedFinding,
  useLabel,
} from '../../../evidence/find/judged-finding.ts';
import type { Attribution } from '../../../evidence/query/attribution.ts';
import { emergencyText } from '../../../evidence/query/emergency.ts';
import { describeContext } from '../../../evidence/query/entry-outcome.ts';
import { csvRecord, fields, table } from '../../shared/output.ts';

const COLUMNS = [
  'verdict',
  'name',
  'entries',
  'leaf',
  'time',
  'workload',
  'key',
  'version',
  'rule',
  'failed',
];

/** These follow the others, and appear only if a row has a value. */
const OPTIONAL_COLUMNS = ['origin', 'approvers', 'commit', 'content', 'reads'] as const;

function rowsOf(finding: JudgedFinding, format: 'table' | 'csv') {
  const { verdict, name, count, entries, attributions, uncheckedContent } = finding;
  return (entries.length === 0 ? [undefined] : entries).map((entry, i) => {
    const { leaf, time, subject, key, version, rule, reason } = entry ?? {};
    const cells = [leaf, time, subject, key, version, rule, reason].map((cell) => cell ?? '');
    return {
      cells: [format === 'csv' ? verdict : useLabel(finding, entry), name, count, ...cells],
      origin: originOf(entry ?? {}) ?? '',
      approvers: approversText(attributions[i]),
      commit: [...new Set(attributions[i]?.commits.map(({ commit }) => commit))].join(' '),
      // In a table, the label says so.
      content: format === 'csv' && uncheckedContent ? 'not checked' : '',
      reads: format === 'csv' ? (finding.reads?.verdict ?? '') : '',
    };
  });
}

export function findingRows(findings: readonly JudgedFinding[], format: 'table' | 'csv'): string {
  const all = findings.flatMap((finding) => rowsOf(finding, format));
  const optional = OPTIONAL_COLUMNS.filter((name) => all.some((row) => row[name] !== ''));
  const columns = [...COLUMNS, ...optional];
  const rows = all.map((row) => [...row.cells, ...optional.map((name) => row[name])]);
  if (format === 'csv') return [columns, ...rows].map(csvRecord).join('');
  return table(
    columns.map((name) => name.toUpperCase()),
    rows,
  );
}

export function findingText(finding: JudgedFinding, generations: Generations): string {
  const uses = finding.entries.map((entry, i) => entryText(entry, generations, finding.attributions[i]));
  return [`${headingOf(finding)}\n`, ...uses].join('\n');
}

function entryText(entry: Entry, generations: Generations, attribution: Attribution | undefined): string {
  const evidence = evidenceOf(entry) ?? [];
  const software = generations[generationId(entry)];
  const tokens = (software?.['tokens'] ?? []) as readonly Readonly<Record<string, string>>[];
  const build =
    software && `Lastmile ${software['version']}, build ${software['build']}, Node ${software['node']}`;
  return fields([
    ['when', entry.time],
    ['by', entry.subject],
    ['on behalf of', valuesOf(entry, 'onBehalfOf')],
    ["caller's claim", describeContext(entry.callerContext)],
    ['from', entry.peer],
    ['operation', [entry.operation, entry.algorithm].filter(Boolean).join(', ')],
    ['failed', entry.reason && `${entry.reason}; key used: ${entry.performed}`],
    ['key', `${entry.key}, version ${entry.version}`],
    ['rule', valuesOf(entry, 'rule').join(', ')],
    ['policy', entry.policy],
    [
      'approval',
      valuesOf(entry, 'approval').map(
        (id) => `${id}, votes in entries ${valuesOf(entry, 'vote').join(', ')}`,
      ),
    ],
    ['approved by', approversText(attribution)],
    ['emergency', emergencyText(entry)],
    [
      'commit',
      attribution?.commits.map(({ commit, issuer, claim }) => `${commit} (claim ${claim} from ${issuer})`),
    ],
    [entry.attested?.evidence?.length ? 'credential' : 'X.509-SVID', entry.credential],
    [
      'evidence',
      evidence.flatMap(({ kind, issuer, sub, digest, claims = {} }) => [
        `${kind} from ${issuer}: ${sub}`,
        `  digest ${digest}`,
        ...Object.entries(claims).map(([claim, value]) => `  ${claim}=${value}`),
      ]),
    ],
    ['request signed', entry.proof && 'yes, by the workload'],
    [
      'token',
      valuesOf(entry, 'token').map((serial) => {
        const { mode, model, firmware, module } = tokens.find((token) => token['serial'] === serial) ?? {};
        const version = vendorFirmware({ model: String(model), firmware: String(firmware) });
        return module === undefined ? serial : `${serial}: ${mode}, firmware ${version}, module ${module}`;
      }),
    ],
    [
      'software',
      entry.generation === undefined
        ? ''
        : `${build ?? 'not in the part of the log that you can read'} (entry ${entry.generation})`,
    ],
    ['log', originOf(entry)],
    [
      'entry',
      `${entry.leaf}; ${originOf(entry) ? "with that broker's --control, " : ''}${lastmile`audit show ${entry.leaf}`} proves it`,
    ],
  ]);
}
