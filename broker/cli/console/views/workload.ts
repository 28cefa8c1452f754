/** The Workload view: one workload's timeline, keys, evidence and denials, or the list of workloads. */

import { claimSubject } from '../../../../policy/names/claim-name.ts';
import { spiffeIdOrUndefined } from '../../../../policy/rule/scope.ts';
import { evidenceOf } from '../../../audit/query/dimensions.ts';
import { countAll, firstEntries } from '../../../audit/query/queries.ts';
import { lastmileLine } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { regroup } from '../../../incident/impact/log-snapshot.ts';
import { activity } from '../../document/activity.ts';
import type { Block, Document } from '../../document/document.ts';
import { formatTime } from '../../document/format.ts';
import { evidenceFields } from './entry.ts';
import { countLink } from './entry-links.ts';
import { findingTable, markersOf } from './findings.ts';
import { activeFreezes, freezeState } from './freezes.ts';
import * as part from './parts.ts';
import type { ViewRequest } from './view.ts';

/** Short-lived credentials would otherwise fill the page. */
const MAX_CREDENTIALS = 5;

export async function workload(request: ViewRequest): Promise<Document> {
  const { client, log, period, params, link } = request;
  const id = params.get('id');
  if (!id) return await workloadList(request);
  if (spiffeIdOrUndefined(id) === undefined) throw new CliError(EXIT.usage, `\`${id}\` is not a SPIFFE ID`);
  const own = { workload: id };
  const [totals, identity, denials, found] = await Promise.all([
    activity(log, own, period),
    identityOf(request, id),
    denialsOf(request, id),
    part.ifAllowed(client.audit('ListFindings', own)),
  ]);
  const keys = await part.usageBy(request, own, 'key', totals);
  const { stat, notices, action } = await freezeState(request, 'workload', id, identity.subjects);
  const findings = found?.findings ?? [];
  const keyColumns = { Key: ({ name }: part.Usage) => part.keyLink(request, name), ...part.USAGE_COLUMNS };
  const impact = { text: 'What would its compromise reach?', href: link('/impact', own) };
  return {
    title: 'Workload',
    subtitle: part.code(id),
    gaps: [...totals.gaps, ...(found?.problems ?? ['your role cannot list findings'])],
    sections: [
      { blocks: [...notices, { type: 'stats', stats: [...part.activityStats(request, own, totals), stat] }] },
      ...(findings.length > 0 ? [{ title: 'Open findings', blocks: findingTable(request, findings) }] : []),
      { title: 'Uses and denials', blocks: [{ ...totals.timeline, markers: markersOf(findings) }] },
      { title: 'Keys', blocks: part.table(keys, keyColumns, 'It requested no key in this period.') },
      { title: 'Denials', blocks: denials },
      { title: 'Evidence', blocks: identity.blocks },
      {
        title: 'Actions',
        blocks: [
          { type: 'text', text: impact },
          action,
          part.commandBlock(request, 'Follow its requests', lastmileLine`audit tail --workload ${id}`),
        ],
      },
    ],
  };
}

async function workloadList(request: ViewRequest): Promise<Document> {
  const totals = await activity(request.log, {}, request.period);
  const rows = await part.usageBy(request, {}, 'workload', totals);
  const freezes = await activeFreezes(request);
  const frozen = new Set(freezes?.flatMap(({ kind, subject }) => (kind === 'workload' ? subject : [])));
  const Workload = ({ name }: part.Usage) => [
    part.workloadLink(request, name),
    frozen.has(name) ? [' ', { text: 'frozen', tone: 'bad' as const }] : '',
  ];
  const fields = [{ name: 'id', label: 'Open any workload', placeholder: 'spiffe://example.org/ns/…' }];
  return {
    title: 'Workloads',
    subtitle: 'Workloads that requested a key in this period, busiest first',
    gaps: totals.gaps,
    sections: [
      { blocks: part.table(rows, { Workload, ...part.USAGE_COLUMNS }, 'No workload requested a key.') },
      { blocks: [{ type: 'form', action: '/workload', submit: 'Open', fields }] },
    ],
  };
}

async function denialsOf(request: ViewRequest, id: string): Promise<Block[]> {
  const denied = { workload: id, decision: 'deny', ...request.period };
  const { groups } = await countAll(request.log, denied, ['reason', 'operation', 'key', 'kind']);
  const refusals = Map.groupBy(await part.refusalsIn(request, denied), ({ reason, operation, key }) =>
    [reason, operation, key, 'refusals'].join(),
  );
  return part.table(
    groups,
    {
      Reason: ({ values: [reason, , , kind] }) => [
        part.code(reason!),
        kind === 'refusals' ? ' (repeats)' : '',
      ],
      Operation: ({ values }) => values[1]!,
      Key: ({ values }) => part.keyLink(request, values[2]),
      Latest: ({ lastAt, lastLeaf }) => [`${formatTime(lastAt)} `, { leaf: lastLeaf }],
      Denials: ({ count, values }) => {
        const [reason, operation, key, kind] = values;
        const total = part.repeatsOf(refusals.get(values.join()) ?? []) || count;
        return countLink(total, { ...denied, reason, operation, key, kind });
      },
    },
    'No request was denied in this period.',
  );
}

/** Also returns the subjects, other than the workload, whose freeze would block these requests. */
async function identityOf({ log, period, link }: ViewRequest, id: string) {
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
      .sort((a, b) => b.firstLeaf - a.firstLeaf),
  );
  const older = new Set(rows.filter(({ kind }) => kind === 'credential').slice(MAX_CREDENTIALS));
  const latest = entries[0]?.entry;
  const blocks = part.table(
    rows.filter((row) => !older.has(row)),
    {
      Type: ({ label }) => label,
      Value: ({ kind, name }) => ({
        ...part.code(name),
        href: link('/search', { workload: id, [kind]: name }),
      }),
      'First in period': ({ firstAt }) => formatTime(firstAt),
      Last: ({ lastAt }) => formatTime(lastAt),
      Impact: ({ kind, name }) =>
        kind === 'peer' ? '' : { text: 'Assess', href: link('/impact', { [kind]: name }) },
    },
    'It presented no credential in this period.',
    rows.length,
  );
  if (latest !== undefined)
    blocks.push(
      { type: 'text', text: ['Latest evidence, from ', { leaf: latest.leaf }] },
      { type: 'fields', fields: evidenceFields(latest, link) },
    );
  const claims = ((latest && evidenceOf(latest)) ?? []).flatMap(({ issuer, claims = {} }) =>
    Object.entries(claims).map(([name, value]) => `claim ${claimSubject(`${issuer}`, name, `${value}`)}`),
  );
  const subjects = [`trust-domain ${id.split('/')[2]}`, ...rows.map(({ kind, name }) => `${kind} ${name}`)];
  return { blocks, subjects: [...subjects, ...claims] };
}
