/** The Key view: one key's users, versions, tokens and rules, or the list of keys. */

import { isKeyName } from '../../../../policy/names/key-name.ts';
import { reviewAccess } from '../../../../policy/review/access-review.ts';
import { Permissions } from '../../../../policy/review/permissions.ts';
import { matchesPattern } from '../../../../policy/rule/pattern.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { lastmileLine } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { KeyVersion__Output } from '../../../proto/gen/lastmile/v1/KeyVersion.ts';
import { activity } from '../../document/activity.ts';
import type { Block, Document, Inline, Link } from '../../document/document.ts';
import { formatTime } from '../../document/format.ts';
import { loadedPolicy } from '../../input/policy-file.ts';
import { countLink } from './entry-links.ts';
import { freezeState } from './freezes.ts';
import * as part from './parts.ts';
import { panel, type ViewRequest } from './view.ts';

export async function key(request: ViewRequest): Promise<Document> {
  const { log, period, params, link } = request;
  const name = params.get('name');
  if (!name) return await keyList(request);
  if (!isKeyName(name)) throw new CliError(EXIT.usage, `\`${name}\` is not a key name`);
  const own = { key: name };
  const [totals, tokens, versions, { stat, notices, action }] = await Promise.all([
    activity(log, own, period),
    part.usageBy(request, own, 'token'),
    panel(() => versionsOf(request, name)),
    freezeState(request, 'key', name),
  ]);
  const users = await part.usageBy(request, own, 'workload', totals);
  const Workload = (row: part.Usage) => part.workloadLink(request, row.name);
  const bars = tokens
    .filter((row) => row.name !== '')
    .map((row) => ({ label: part.code(row.name), value: row.allowed, href: row.uses.href! }));
  return {
    title: 'Key',
    subtitle: part.code(name),
    gaps: totals.gaps,
    sections: [
      { blocks: [...notices, { type: 'stats', stats: [...part.activityStats(request, own, totals), stat] }] },
      { title: 'Uses and denials', blocks: [totals.timeline] },
      {
        title: 'Who uses it',
        blocks: part.table(
          users,
          { Workload, ...part.USAGE_COLUMNS },
          'It was not requested in this period.',
        ),
      },
      { title: 'Versions', blocks: versions },
      { title: 'Rules', blocks: await panel(() => rulesOf(request, name, users)) },
      {
        title: 'Uses by token',
        half: true,
        blocks: [{ type: 'bars', bars, empty: 'No token used it in this period.' }],
      },
      {
        title: 'Actions',
        half: true,
        blocks: [
          { type: 'text', text: { text: 'What would its compromise reach?', href: link('/impact', own) } },
          part.commandBlock(request, 'Rotate the key', lastmileLine`keys rotate ${name} --reason '…'`),
          action,
        ],
      },
    ],
  };
}

async function keyList(request: ViewRequest): Promise<Document> {
  const totals = await activity(request.log, {}, request.period);
  const used = await part.usageBy(request, {}, 'key', totals);
  const catalog = await part.ifAllowed(request.client.admin('ListKeyVersions', {}));
  const versions = Map.groupBy(catalog?.keys ?? [], (version) => version.key);
  const usage = new Map(used.map((row) => [row.name, row]));
  const names = [...new Set([...usage.keys(), ...versions.keys()])].filter(Boolean);
  const none = (name: string, decision: string): Link =>
    countLink(0, { key: name, kind: 'key-use', decision, ...request.period });
  const Version = (name: string): Inline => {
    const current = versions.get(name)?.find(({ state }) => state === 'active') ?? versions.get(name)?.at(-1);
    return current ? [`v${current.version}, ${current.algorithms.join(', ')} `, stateBadge(current)] : '';
  };
  const columns = {
    Key: (name: string) => part.keyLink(request, name),
    ...(catalog && { Version }),
    Uses: (name: string) => usage.get(name)?.uses ?? none(name, 'allow'),
    Denials: (name: string) => usage.get(name)?.denials ?? none(name, 'deny'),
  };
  const fields = [{ name: 'name', label: 'Open any key', placeholder: 'payments/jwt' }];
  return {
    title: 'Keys',
    subtitle: 'Busiest first',
    gaps: [...totals.gaps, ...(catalog ? [] : ['your role cannot list keys, so unused keys are omitted'])],
    sections: [
      { blocks: part.table(names, columns, 'No key was requested in this period.') },
      { blocks: [{ type: 'form', action: '/key', submit: 'Open', fields }] },
    ],
  };
}

function stateBadge({ state }: KeyVersion__Output): Link {
  return { text: state, tone: state === 'active' ? 'good' : state === 'compromised' ? 'bad' : 'warning' };
}

async function versionsOf(request: ViewRequest, name: string): Promise<Block[]> {
  const { versions } = await request.client.admin('GetKey', { key: name }).catch((error: unknown) => {
    if (error instanceof LastmileError && error.reason === 'REQUEST_INVALID') return { versions: [] };
    throw error;
  });
  const used = await part.usageBy(request, { key: name }, 'version');
  const allowed = { key: name, kind: 'key-use', decision: 'allow', ...request.period };
  return part.table<KeyVersion__Output>(
    versions.toReversed(),
    {
      Version: ({ version }) => `v${version}`,
      State: stateBadge,
      Algorithms: ({ algorithms }) => algorithms.join(', '),
      Created: ({ createdAt }) => formatTime(createdAt),
      Origin: ({ provenance }) => provenance,
      Tokens: ({ replicas }) =>
        part.joined(replicas.map(({ token, serial, state }) => `${token || '?'} (${serial}, ${state})`)),
      Uses: ({ version }) =>
        countLink(used.find((row) => row.name === `${version}`)?.allowed ?? 0, { ...allowed, version }),
    },
    'The broker has no key with this name.',
  );
}

/** Lists the rules that name the key, and the workloads that may use it but did not. */
async function rulesOf(request: ViewRequest, name: string, users: readonly part.Usage[]): Promise<Block[]> {
  const { policy, administrators, abilities, frozen, now } = await request.client.audit('GetAccess', {});
  const { loaded } = loadedPolicy(policy, { file: 'the active policy', administrators, isInForce: true });
  const rules = loaded.rules.filter(({ keys }) => keys.some((one) => matchesPattern(one, name.split('/'))));
  const used = await part.usageBy(request, { key: name }, 'rule');
  const allowed = { key: name, kind: 'key-use', decision: 'allow', ...request.period };
  const permissions = new Permissions(
    loaded,
    abilities.filter((ability) => ability.key === name),
  );
  const seen = { workloads: [], usage: [], rules: new Map() };
  const permitted = reviewAccess(permissions, seen, Date.parse(now)).unused.filter((row) => row.key === name);
  const active = new Set(users.filter((row) => row.allowed > 0).map((row) => row.name));
  const idle = [...new Set(permitted.map(({ workload }) => workload)).difference(active)];
  const blocks = part.table(
    rules,
    {
      Rule: ({ id }) => part.code(id),
      Effect: ({ id, effect, dynamic }) => {
        if (frozen.some(({ kind, subject }) => kind === 'rule' && subject === id))
          return { text: 'frozen', tone: 'warning' };
        if ((dynamic?.schedule.notAfter ?? Infinity) <= Date.parse(now))
          return { text: 'expired', tone: 'warning' };
        return {
          text: dynamic ? `${effect}, with conditions` : effect,
          tone: effect === 'allow' ? 'good' : 'bad',
        };
      },
      Workloads: ({ workloads }) =>
        part.joined(
          workloads.map(({ text, exact }) => (exact ? part.workloadLink(request, text) : part.code(text))),
        ),
      Operations: ({ operations }) => operations.join(', '),
      Uses: ({ id }) =>
        countLink(used.find((row) => row.name === id)?.allowed ?? 0, { ...allowed, rule: id }),
    },
    'No rule names this key, so every request for it is denied.',
  );
  const links = part.joined(idle.map((id) => part.workloadLink(request, id)));
  const text = ['Named by a rule, but with no recorded use in this period: ', links];
  return idle.length === 0 ? blocks : [...blocks, { type: 'text', text }];
}
