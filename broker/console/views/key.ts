/** The Key view: who has power over one key, its use, versions and tokens, or the list of keys. */

import type { Filter } from '../../audit/query/filter.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { activity } from '../../evidence/document/activity.ts';
import { code, command, joined, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document, Inline, Link, Stat } from '../../evidence/document/document.ts';
import { formatPeriod, formatTime } from '../../evidence/document/format.ts';
import { countLink, keyLink, viewLink, workloadLink } from '../../evidence/document/links.ts';
import { TokenNames } from '../../evidence/query/token-names.ts';
import type { ReviewedKey } from '../../evidence/reports/access-review/key-verdict.ts';
import { currentText, currentVersion } from '../../keys/current-version.ts';
import type { KeyVersion__Output } from '../../proto/gen/lastmile/v1/KeyVersion.ts';
import { lookupForm } from './forms.ts';
import { freezeState } from './freezes.ts';
import { budgetsLeft, waitingRequests } from './key-controls.ts';
import { controlBlocks, reviewOfKey, ruleTable, usedUpSections, verdictBlocks } from './key-powers.ts';
import * as part from './parts.ts';
import { panel, type ViewRequest } from './view.ts';

export async function key(request: ViewRequest): Promise<Document> {
  const { log, period, params } = request;
  const name = params.get('name');
  if (!name) return await keyList(request);
  const own = { key: name };
  const totals = await activity(log, own, period);
  const allowed = part.usesOf(totals);
  const keyVersions = keyVersionsOf(request, name);
  const [tokens, versions, outage, { stat, notices, action }] = await Promise.all([
    part.usageBy(log, { ...allowed, allOf: [...(allowed.allOf ?? []), { not: { token: '' } }] }, 'token'),
    panel(async () => versionsTable(request, await keyVersions, allowed)),
    // The Versions panel reports a failed query.
    keyVersions.then(outageOf, () => undefined),
    freezeState(request, 'key', name),
  ]);
  const tokenNames = await TokenNames.read(request);
  const users = await part.usageBy(log, totals.requests, 'workload');
  const table = part.usageTable(
    users,
    'Workload',
    workloadLink,
    'It has no recorded use or denial in this period.',
  );
  const byToken = part.usageBars(
    tokens,
    (serial) => code(tokenNames.nameOf(serial)),
    'No token used it in this period.',
  );
  const tokenNote =
    tokens.length > 1 ? [paragraph('A use that a second token checked or retried counts for both.')] : [];
  const actions = [
    paragraph({ text: 'What would its compromise reach?', href: viewLink('/impact', own) }),
    // Any workload can request such a name, and a command would read it as an option.
    ...(name.startsWith('-')
      ? [paragraph('The name starts with a dash. In a command, put it last, after --.')]
      : [command('Rotate the key', lastmileLine`keys rotate ${name} --reason '…'`), action]),
  ];
  const state = stat.value === 'Frozen' ? stat : (outage ?? stat);
  const asked = reviewOfKey(request, name);
  const [review, rules, waiting, budgets] = await Promise.all([
    part.ifAllowed(asked),
    panel(async () => rulesOf(request, await asked, allowed, users, totals.gaps)),
    panel(() => waitingRequests(request.client, name)),
    panel(() => budgetsLeft(request.client, name)),
  ]);
  return {
    title: 'Key',
    subtitle: [code(name), `, ${formatPeriod(period)}`],
    gaps: totals.gaps,
    hasContents: true,
    sections: [
      { blocks: await verdictBlocks(request, name, review) },
      { blocks: [...notices, { type: 'stats', stats: [...part.activityStats(totals), state] }] },
      ...usedUpSections(review),
      { title: 'Rules', blocks: rules },
      ...(review ? [{ title: 'Approvers and administrators', blocks: controlBlocks(review) }] : []),
      { title: 'Waiting requests', blocks: waiting },
      { title: 'Budgets', blocks: budgets },
      { title: 'Uses and denials', blocks: [totals.timeline] },
      { title: 'Who uses it', blocks: table },
      { title: 'Versions', blocks: versions },
      { title: 'Uses by token', half: true, blocks: [byToken, ...tokenNote] },
      { title: 'Actions', half: true, blocks: actions },
    ],
  };
}

async function keyList(request: ViewRequest): Promise<Document> {
  const totals = await activity(request.log, {}, request.period);
  const used = await part.usageBy(request.log, totals.requests, 'key');
  const catalog = await part.ifAllowed(request.client.admin('ListKeyVersions', {}));
  const versions = Map.groupBy(catalog?.keys ?? [], (version) => version.key);
  const usage = new Map(used.map((row) => [row.name, row]));
  const names = [...new Set([...usage.keys(), ...versions.keys()])].filter(Boolean);
  const none = (key: string, decision: string): Link => countLink(0, { ...totals.requests, key, decision });
  const currentOf = (name: string): Inline => {
    const all = versions.get(name) ?? [];
    const current = currentVersion(all);
    if (current) return [`v${current.version}, ${current.algorithms.join(', ')} `, stateBadge(current)];
    const newest = all.at(-1);
    return newest ? [`none; v${newest.version} is `, stateBadge(newest)] : '';
  };
  const columns = {
    Key: (name: string) => keyLink(name),
    ...(catalog && { 'Current version': currentOf }),
    Uses: (name: string) => usage.get(name)?.uses ?? none(name, 'allow'),
    Denials: (name: string) => usage.get(name)?.denials ?? none(name, 'deny'),
    ...(totals.rejected > 0 && {
      'Rejected ciphertexts': (name: string) => usage.get(name)?.rejections ?? '0',
    }),
  };
  return {
    title: 'Keys',
    subtitle: `${formatPeriod(request.period)}, busiest first`,
    gaps: [...totals.gaps, ...(catalog ? [] : ['your role cannot list keys, so unused keys are omitted'])],
    sections: [
      { blocks: part.table(names, 'No key was requested in this period.', columns) },
      { blocks: [lookupForm('/key', request.params)] },
    ],
  };
}

function usesIn(rows: readonly part.Usage[], allowed: Filter, by: 'version' | 'rule') {
  return (name: string) =>
    rows.find((row) => row.name === name)?.uses ?? countLink(0, { ...allowed, [by]: name });
}

function stateBadge({ state }: KeyVersion__Output): Link {
  return { text: state, tone: state === 'active' ? 'good' : state === 'compromised' ? 'bad' : 'warning' };
}

/** Returns the key's state if its versions keep it from signing and encrypting. */
function outageOf(versions: readonly KeyVersion__Output[]): Stat | undefined {
  const newest = versions.at(-1);
  if (newest === undefined) return undefined;
  const current = currentVersion(versions);
  if (current === undefined) {
    const note = `v${newest.version} is ${newest.state}`;
    return { label: 'State', value: 'No active version', note, tone: 'bad' };
  }
  if (!current.state.includes(', held')) return undefined;
  return { label: 'State', value: 'Held', note: 'since a restore', href: '/alarms', tone: 'bad' };
}

async function keyVersionsOf({ client }: ViewRequest, name: string): Promise<KeyVersion__Output[]> {
  const { versions } = await client.admin('GetKey', { key: name }).catch((error: unknown) => {
    if (error instanceof LastmileError && error.reason === 'REQUEST_INVALID') return { versions: [] };
    throw error;
  });
  return versions;
}

async function versionsTable(
  { log }: ViewRequest,
  versions: readonly KeyVersion__Output[],
  allowed: Filter,
): Promise<Block[]> {
  const usesOf = usesIn(await part.usageBy(log, allowed, 'version'), allowed, 'version');
  return part.table<KeyVersion__Output>(versions.toReversed(), 'The broker has no key with this name.', {
    Version: ({ version }) => `v${version}`,
    State: stateBadge,
    Current: (version) => currentText(version, versions),
    Algorithms: ({ algorithms }) => algorithms.join(', '),
    Created: ({ createdAt }) => formatTime(createdAt),
    Origin: ({ provenance }) => provenance,
    Tokens: ({ replicas }) =>
      joined(replicas.map(({ token, serial, state }) => `${token || '?'} (${serial}, ${state})`)),
    Uses: ({ version }) => usesOf(`${version}`),
  });
}

/** Lists the rules that name the key, and the workloads that may use it but did not. */
async function rulesOf(
  request: ViewRequest,
  review: ReviewedKey,
  allowed: Filter,
  users: readonly part.Usage[],
  gaps: readonly unknown[],
): Promise<Block[]> {
  const byRule = await part.usageBy(request.log, allowed, 'rule');
  // The audit log has no entries for `verify`.
  const permitted = review.workloads.filter(
    ({ isWildcard, operations }) => !isWildcard && operations.some((operation) => operation !== 'verify'),
  );
  const subjects = await part.usageBy(request.log, allowed, 'onBehalfOf');
  const active = new Set([...users, ...subjects].filter((row) => row.allowed > 0).map((row) => row.name));
  const idle = [...new Set(permitted.map(({ identity }) => identity)).difference(active)].sort();
  const blocks = [
    ...ruleTable(review, usesIn(byRule, allowed, 'rule')),
    ...formerRules(byRule, review.rules),
  ];
  const links = joined(idle.map((id) => workloadLink(id)));
  const searched = gaps.length === 0 ? 'this period' : 'the entries that were read';
  const text = [`Named by a rule, but with no recorded use in ${searched}: `, links];
  return idle.length === 0 ? blocks : [...blocks, paragraph(text)];
}

/** The audit log keeps the id that a rule had at each use, so a renamed rule's earlier uses are in no row. */
function formerRules(byRule: readonly part.Usage[], rules: ReviewedKey['rules']): Block[] {
  const current = new Set(rules.map(({ rule }) => rule));
  const former = byRule.filter(({ name, allowed }) => name !== '' && allowed > 0 && !current.has(name));
  if (former.length === 0) return [];
  const uses = joined(former.slice(0, part.MAX_ROWS).map(({ name, uses }) => [code(name), ' (', uses, ')']));
  return [paragraph(['Uses under rules that no longer name this key: ', uses, '.'])];
}
