/** The Workload view: one workload's timeline, keys, evidence and denials, or the list of workloads. */

import { claimSubject } from '../../../policy/names/claim-name.ts';
import { UNSERVED_REASONS } from '../../audit/query/denials.ts';
import { evidenceOf } from '../../audit/query/dimensions.ts';
import { logsOf } from '../../audit/query/multi-log.ts';
import { countAll, firstEntries } from '../../audit/query/queries.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { activity } from '../../evidence/document/activity.ts';
import { code, command, fields, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document } from '../../evidence/document/document.ts';
import { formatPeriod, formatTime } from '../../evidence/document/format.ts';
import { keyLink, searchLink, viewLink, workloadLink } from '../../evidence/document/links.ts';
import { regroup } from '../../incident/impact/log-snapshot.ts';
import { evidenceFields } from './entry.ts';
import { findingTable, markersOf } from './findings.ts';
import { lookupForm } from './forms.ts';
import { activeFreezes, freezeState } from './freezes.ts';
import { theftBlocks } from './impact-links.ts';
import * as part from './parts.ts';
import { linkedPeopleNotices } from './people.ts';
import type { ViewRequest } from './view.ts';

/** Short-lived credentials would otherwise fill the page. */
const MAX_CREDENTIALS = 5;

export async function workload(request: ViewRequest): Promise<Document> {
  const { client, log, period, params } = request;
  const id = params.get('id');
  if (!id) return await workloadList(request);
  const own = { workload: id };
  const [totals, identity, denials, found, linked] = await Promise.all([
    activity(log, own, period),
    identityOf(request, id),
    denialsOf(request, id),
    part.ifAllowed(client.audit('ListFindings', own)),
    linkedPeopleNotices(request, id),
  ]);
  const keys = await part.usageBy(log, totals.requests, 'key');
  const { subjects } = identity;
  const { stat, notices, action } = await freezeState(request, 'workload', id, subjects, totals.scoped);
  const findings = found?.findings ?? [];
  const theft = await theftBlocks(request, id);
  const impact = { text: 'What would its compromise reach?', href: viewLink('/impact', own) };
  const tail = command('Follow its requests', lastmileLine`audit tail --workload ${id}`);
  const person = totals.scoped
    ? []
    : [
        command(
          'For a person, list their votes and other names too',
          lastmileLine`audit query --person ${id}`,
        ),
      ];
  return {
    title: 'Workload',
    subtitle: [code(id), `, ${formatPeriod(period)}`],
    gaps: [...totals.gaps, ...(found?.problems ?? ['your role cannot list findings'])],
    sections: [
      {
        blocks: [
          ...notices,
          ...theft,
          ...linked,
          { type: 'stats', stats: [...part.activityStats(totals), stat] },
        ],
      },
      ...(findings.length > 0 ? [{ title: 'Open findings', blocks: await findingTable(log, findings) }] : []),
      { title: 'Uses and denials', blocks: [{ ...totals.timeline, markers: markersOf(findings) }] },
      { title: 'Keys', blocks: part.usageTable(keys, 'Key', keyLink, 'It requested no key in this period.') },
      { title: 'Denials', blocks: denials },
      { title: 'Evidence', blocks: identity.blocks },
      { title: 'Actions', blocks: [paragraph(impact), action, tail, ...person] },
    ],
  };
}

async function workloadList(request: ViewRequest): Promise<Document> {
  const totals = await activity(request.log, {}, request.period);
  const rows = await part.usageBy(request.log, totals.requests, 'workload');
  const freezes = await activeFreezes(request);
  const frozen = new Set(freezes?.flatMap(({ kind, subject }) => (kind === 'workload' ? subject : [])));
  const label = (name: string) => [
    workloadLink(name),
    frozen.has(name) ? [' ', { text: 'frozen', tone: 'bad' as const }] : '',
  ];
  return {
    title: 'Workloads',
    subtitle: `Workloads that requested a key, ${formatPeriod(request.period)}, busiest first`,
    gaps: totals.gaps,
    sections: [
      { blocks: part.usageTable(rows, 'Workload', label, 'No workload requested a key.') },
      { blocks: [lookupForm('/workload', request.params)] },
    ],
  };
}

async function denialsOf({ log, period }: ViewRequest, workload: string): Promise<Block[]> {
  const denied = { workload, decision: 'deny', ...period, not: { reason: UNSERVED_REASONS } };
  const rows = await part.usageBy(log, denied, 'reason', 'operation', 'key');
  return part.table(rows, 'No request was denied in this period.', {
    Reason: ({ name }) => code(name),
    Operation: ({ values }) => values[1]!,
    Key: ({ values }) => keyLink(values[2]),
    Latest: ({ lastAt, lastLeaf }) => [
      `${formatTime(lastAt)} `,
      logsOf(log)[0]!.address ? '' : { leaf: lastLeaf },
    ],
    Denials: ({ denials }) => denials,
  });
}

/** Also returns the subjects, other than the workload, whose freeze would block these requests. */
async function identityOf({ log, period }: ViewRequest, id: string) {
  const own = { workload: id, ...period };
  const [{ groups }, { entries }] = await Promise.all([
    countAll(log, own, ['issuer', 'peer', 'credential']),
    firstEntries(log, { ...own, not: { issuer: '' } }, { limit: 1 }),
  ]);
  const labels = { issuer: 'Issuer', peer: 'Address', credential: 'Credential' };
  const rows = Object.entries(labels).flatMap(([kind, label], i) =>
    regroup(groups, (values) => [values[i]!])
      .map((group) => ({ ...group, kind, label, name: group.values[0]! }))
      .filter(({ name }) => name !== '')
      .sort((a, b) => b.firstAt.localeCompare(a.firstAt) || b.firstLeaf - a.firstLeaf),
  );
  const older = new Set(rows.filter(({ kind }) => kind === 'credential').slice(MAX_CREDENTIALS));
  const latest = entries[0]?.entry;
  const blocks = part.table(
    rows.filter((row) => !older.has(row)),
    'It presented no credential in this period.',
    {
      Type: ({ label }) => label,
      Value: ({ kind, name }) => code(name, searchLink({ workload: id, [kind]: name })),
      'First in period': ({ firstAt }) => formatTime(firstAt),
      Last: ({ lastAt }) => formatTime(lastAt),
      Impact: ({ kind, name }) =>
        kind === 'peer' ? '' : { text: 'Assess', href: viewLink('/impact', { [kind]: name }) },
    },
    rows.length,
  );
  if (latest !== undefined)
    blocks.push(paragraph(['Latest evidence, from ', part.citation(latest)]), fields(evidenceFields(latest)));
  const claims = ((latest && evidenceOf(latest)) ?? []).flatMap(({ issuer, claims = {} }) =>
    Object.entries(claims).map(([name, value]) => `claim ${claimSubject(`${issuer}`, name, `${value}`)}`),
  );
  const subjects = [`trust-domain ${id.split('/')[2]}`, ...rows.map(({ kind, name }) => `${kind} ${name}`)];
  return { blocks, subjects: [...subjects, ...claims] };
}
