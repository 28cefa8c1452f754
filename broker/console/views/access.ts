/** The Access view: who holds power now, and the changes of access in the period. */

import { escapedTerms } from '../../../policy/load/lacking-terms.ts';
import { ADMINISTRATORS_ROLE, type LoadedRole } from '../../../policy/load/load-roles.ts';
import type { AccessModel, Approval, Guarded, Identity } from '../../../policy/review/access-model.ts';
import { keysOf } from '../../../policy/review/key-users.ts';
import { methodNames } from '../../../policy/review/method-names.ts';
import { AUDITOR_READS } from '../../../policy/schema/standard-roles.ts';
import { POLICY_CHOOSING_METHOD, roleMethodMatches } from '../../../policy/schema/vocabulary.ts';
import { textsOf, verdictOf } from '../../audit/history/verdict.ts';
import { logsOf } from '../../audit/query/multi-log.ts';
import { askForPage } from '../../evidence/document/activity.ts';
import { code, joined, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document, Inline, Link, Section, Stat } from '../../evidence/document/document.ts';
import { formatPeriod, formatTime } from '../../evidence/document/format.ts';
import { keyLink, personLink, sectionLink, workloadLink } from '../../evidence/document/links.ts';
import { type Departures, departuresAmong } from '../../evidence/impact/departures.ts';
import { activeModel } from '../../evidence/query/active-policy.ts';
import { BrokerNames } from '../../evidence/query/known-names.ts';
import { TokenNames } from '../../evidence/query/token-names.ts';
import { accessChanges } from '../../evidence/reports/access-history/access-changes.ts';
import { marksOf } from '../../evidence/reports/access-review/key-controls.ts';
import { someNames } from '../../evidence/reports/access-review/key-verdict.ts';
import { storedPolicy } from '../../evidence/reports/stored-policy.ts';
import { isWorkloadRemoval } from '../../state/cut-offs.ts';
import { type Fold, foldedChanges, foldedTable, foldOf } from './access-folds.ts';
import { frozenLink } from './impact-links.ts';
import { ifAllowed } from './parts.ts';
import { peopleBlocks, personPage } from './people.ts';
import type { ViewRequest } from './view.ts';

type FreezeDetails = Readonly<Record<'kind' | 'subject' | 'since' | 'by' | 'reason', string>>;

const FROZEN: Link = { text: 'frozen', tone: 'bad' };
const MAX_NAMES = 8;
const MAX_METHODS = 3;
const CHANGES = 'Changes, most dangerous first';

export async function access(request: ViewRequest): Promise<Document> {
  const { client, log, period, params } = request;
  const current = await client.audit('GetAccess', {});
  const person = params.get('person');
  if (person) return await personPage(request, activeModel(current), person);
  const model = activeModel({ ...current, frozen: current.frozen.filter((one) => !isWorkloadRemoval(one)) });
  const { found, gaps } = await askForPage(log, period, (all) =>
    accessChanges(logsOf(all), period, (hash) => storedPolicy([{ client }], hash)),
  );
  const { changes } = found;
  const details = model.frozen.all.length > 0 ? await ifAllowed(client.admin('ListFreezes', {})) : undefined;
  const freezes = details?.freezes ?? [];
  const departures = await departuresAmong(log, freezes, () =>
    new BrokerNames(client, log).active('workload'),
  );
  const hasFrozenToken = model.frozen.all.some(({ kind }) => kind === 'token');
  const tokens = hasFrozenToken ? await TokenNames.read(request) : undefined;
  const section = (title: string, blocksOf: (fold: Fold) => Block[]): Section => ({
    title,
    blocks: blocksOf(foldOf(title, params)),
  });
  const changed: Stat = {
    label: 'Changes',
    value: changes.length,
    note: 'in the period',
    href: sectionLink(CHANGES),
  };
  return {
    title: 'Access',
    subtitle: `Who holds power now, and the changes of ${formatPeriod(period)}`,
    gaps: textsOf([...verdictOf(gaps, 'absence').blocking, ...found.gaps]),
    hasContents: true,
    sections: [
      { blocks: [{ type: 'stats', stats: [...statsOf(model), changed] }] },
      section('People', (fold) => peopleBlocks(model, fold)),
      section('Administrators and roles', (fold) => roleBlocks(model, fold)),
      section('Approvers', (fold) => approverBlocks(model, fold)),
      section('Freezes', (fold) => freezeBlocks(model, freezes, departures, tokens, fold)),
      section('Workloads', (fold) => workloadBlocks(model, fold)),
      section(CHANGES, (fold) => foldedChanges(fold, changes)),
    ],
  };
}

function statsOf({ loaded, frozen }: AccessModel): Stat[] {
  const { administrators = [], others = [] } = Object.groupBy(loaded.roles, ({ id }) =>
    id === ADMINISTRATORS_ROLE ? 'administrators' : 'others',
  );
  const membersOf = (roles: readonly LoadedRole[]): number =>
    new Set(roles.flatMap(({ members }) => members.map(({ text }) => text))).size;
  return [
    { label: 'Administrators', value: membersOf(administrators) },
    { label: 'Members of roles', value: membersOf(others), note: 'a wildcard counts once' },
    { label: 'Approvers', value: loaded.approvers.length },
    { label: 'Freezes', value: frozen.all.length, tone: frozen.all.length > 0 ? 'bad' : undefined },
  ];
}

function identityCell(one: Identity): Inline {
  const badges = marksOf(one).map(
    (text): Inline => [' ', { text, tone: /frozen|freezes/.test(text) ? 'bad' : 'warning' }],
  );
  return [one.isWildcard ? code(one.identity) : workloadLink(one.identity), badges];
}

/** No role is folded away, because any may hold a power. */
function roleBlocks(model: AccessModel, fold: Fold): Block[] {
  const roles = foldedTable(
    { ...fold, isOpen: true },
    model.loaded.roles,
    'There is no administrator and no role.',
    {
      Role: ({ id }) => code(id),
      Members: ({ members }) => joined(members.map((member) => identityCell(model.holderOf(member)))),
      May: powersOf,
    },
  );
  const policyChange =
    model.policy.governance === undefined
      ? "A change of the policy needs approval only if it weakens a quorum. Root on a broker's host can override that, and so can whoever writes a single broker's policy file."
      : ['A change of the policy needs approval under ', code('governance'), '.'];
  const text = model.loaded.roles.map(({ id, methods }) => `${id}: ${methods.join(', ')}`).join('\n');
  const methods: Block[] =
    text === '' ? [] : [{ type: 'details', summary: 'The methods of each role', text }];
  return [...roles, paragraph(policyChange), ...methods];
}

function powersOf({ id, methods, scope, tenant }: LoadedRole): Inline {
  if (id === ADMINISTRATORS_ROLE) return 'Call every Admin and Audit method, and so destroy keys';
  if (tenant !== undefined) {
    return [
      'Manage and destroy the keys of the tenant, and change its rules, under ',
      code(`${tenant.prefix}/`),
    ];
  }
  const limits = Object.values(scope ?? {}).flat();
  const choosesPolicy = methods.some((method) => roleMethodMatches(method, POLICY_CHOOSING_METHOD));
  return [
    choosesPolicy ? [{ text: 'can change the policy', tone: 'warning' }, ' '] : '',
    methodsText(methods),
    limits.length > 0 ? ['; only for ', joined(limits.map((name) => code(name)))] : '',
  ];
}

function methodsText(methods: readonly string[]): string {
  const isRead = (method: string): boolean => AUDITOR_READS.some((read) => read === method);
  const others = methods.filter((method) => !method.endsWith('.*') && !isRead(method));
  const clauses = [
    methods.includes('Admin.*') ? 'operate the broker, and manage and destroy its keys' : '',
    methods.includes('Audit.*') ? 'read the audit log and its findings' : '',
    methods.some(isRead) && !methods.includes('Admin.*') ? "read parts of the broker's state" : '',
    others.length > 0 ? `call ${methodNames(others, MAX_METHODS)}` : '',
  ];
  return clauses
    .filter(Boolean)
    .join('; ')
    .replace(/^./, (first) => first.toUpperCase());
}

function approverBlocks(model: AccessModel, fold: Fold): Block[] {
  const approverCell = ({ id, groups, isFrozen, isAdministrator }: Approval['approvers'][number]): Inline => [
    personLink(id),
    ` (${groups.join(', ')})`,
    isFrozen ? [' ', FROZEN] : '',
    isAdministrator ? [' ', { text: 'administrator', tone: 'warning' }] : '',
  ];
  return foldedTable(fold, model.approvals(), 'No rule needs approval.', {
    Rule: ({ rule }) => [code(rule), model.frozen.has('rule', rule) ? [' ', FROZEN] : ''],
    Guards: ({ rule }) => guardedCell(model.guardedBy(rule)),
    Quorum: ({ rule, quorum, canBeMet }) => [
      quorum,
      canBeMet ? '' : [' ', { text: 'cannot be met', tone: 'bad' }],
      quorumExceptions(model, rule),
    ],
    Approvers: ({ approvers }) => joined(approvers.map(approverCell)),
  });
}

/** Names the alternatives of a rule that lack its quorum. */
function quorumExceptions(model: AccessModel, id: string): Inline {
  const rule = model.ruleNamed(id);
  if (rule?.alternatives === undefined) return '';
  const exceptions = rule.alternatives
    .flatMap((other) => model.ruleNamed(other) ?? [])
    .filter((other) => escapedTerms(rule, other).includes('quorum'));
  if (exceptions.length === 0) return '';
  const names = firstOf(exceptions.map((other) => code(other.id)));
  return [' ', { text: 'not needed', tone: 'warning' }, ' under ', names];
}

function guardedCell({ actions, keys }: Guarded): Inline {
  if (actions.length === 0) return 'Changes of the policy';
  return [
    actions.join(', '),
    ' on ',
    keys.length === 0 ? 'every key' : joined(keys.map((key) => keyLink(key))),
  ];
}

/** Newest first, with those of removed people last. @param details those that the role may list */
function freezeBlocks(
  { frozen }: AccessModel,
  details: readonly FreezeDetails[],
  departures: Departures,
  tokens: TokenNames | undefined,
  fold: Fold,
): Block[] {
  const subjectCell = (one: FreezeDetails): Inline => {
    if (one.kind === 'approver') return personLink(one.subject);
    return frozenLink(one, one.kind === 'token' ? tokens?.nameOf(one.subject) : undefined);
  };
  const byName = new Map(details.map((one) => [`${one.kind} ${one.subject}`, one]));
  const rows = frozen.all
    .map((one) => byName.get(`${one.kind} ${one.subject}`) ?? { ...one, since: '', by: '', reason: '' })
    .sort((a, b) => b.since.localeCompare(a.since))
    .sort((a, b) => Number(departures.freezes.has(a)) - Number(departures.freezes.has(b)));
  const blocks = foldedTable(fold, rows, 'Nothing is frozen.', {
    Frozen: (one) => [`${one.kind} `, subjectCell(one)],
    Since: ({ since }) => formatTime(since),
    By: ({ by }) => (by === 'lastmile' ? 'the broker, automatically' : by && workloadLink(by)),
    Reason: ({ reason }) => reason,
  });
  if (rows.every(({ since }) => since !== '')) return blocks;
  const text = [
    'To see who made each freeze, when and why, your role needs ',
    code('Admin.ListFreezes'),
    '.',
  ];
  return [...blocks, paragraph(text)];
}

function workloadBlocks(model: AccessModel, fold: Fold): Block[] {
  const grants = model.loaded.rules
    .filter((rule) => rule.effect === 'allow' && !model.hasExpired(rule))
    .flatMap((rule) => rule.workloads.map((pattern) => ({ rule, pattern })));
  const rows = [...Map.groupBy(grants, ({ pattern }) => pattern.text).values()].flatMap((own) =>
    own
      .slice(0, 1)
      .map(({ pattern }) => ({ ...model.identityOf(pattern), pattern, rules: own.map(({ rule }) => rule) })),
  );
  // If the table is cut, it keeps the wildcards and the frozen workloads.
  rows.sort((a, b) => marksOf(b).length - marksOf(a).length);
  const blocks = foldedTable(fold, rows, 'No rule allows a workload anything.', {
    Workload: identityCell,
    Keys: ({ pattern, rules }) => {
      const permitted = rules.flatMap((rule) => model.permittedTo(pattern, rule));
      const { usable, blocked } = keysOf(model, pattern.text, permitted);
      const marked = blocked.map((key): Inline => [keyLink(key), ' ', { text: 'blocked', tone: 'bad' }]);
      return firstOf([...marked, ...usable.map((key) => keyLink(key))]);
    },
    Rules: ({ rules }) =>
      firstOf(rules.map((rule) => [code(rule.id), model.isRuleFrozen(rule) ? [' ', FROZEN] : ''])),
  });
  return [...blocks, paragraph("A key's page says why it is blocked, and whether a limit is used up.")];
}

function firstOf(items: readonly Inline[]): Inline {
  return items.length === 0 ? 'none' : someNames(items, MAX_NAMES);
}
