/** The Access view: who holds power now, and the changes of access in the period. */

import { escapedTerms } from '../../../../policy/load/lacking-terms.ts';
import { ADMINISTRATORS_ROLE, type LoadedRole } from '../../../../policy/load/load-roles.ts';
import type { AccessModel, Approval, Guarded, Identity } from '../../../../policy/review/access-model.ts';
import { keysOf } from '../../../../policy/review/key-users.ts';
import { AUDITOR_READS } from '../../../../policy/schema/standard-roles.ts';
import { POLICY_CHOOSING_METHOD, roleMethodMatches } from '../../../../policy/schema/vocabulary.ts';
import { textsOf, verdictOf } from '../../../audit/history/verdict.ts';
import { logsOf } from '../../../audit/query/multi-log.ts';
import { suggest } from '../../../common/advice.ts';
import { lastmileLine } from '../../../common/command-hint.ts';
import { isWorkloadRemoval } from '../../../state/cut-offs.ts';
import { askForPage } from '../../document/activity.ts';
import { code, joined, paragraph } from '../../document/builders.ts';
import type { Block, Document, Inline, Link, Stat } from '../../document/document.ts';
import { formatCount, formatPeriod } from '../../document/format.ts';
import { keyLink, workloadLink } from '../../document/links.ts';
import { activeModel } from '../../investigation/query/reviewed-policy.ts';
import { accessChangeBlocks, accessChanges } from '../../reports/access-history/access-changes.ts';
import { marksOf } from '../../reports/key-access.ts';
import { storedPolicy } from '../../reports/stored-policy.ts';
import { someOf } from '../../shared/screen.ts';
import { MAX_ROWS } from './parts.ts';
import { peopleBlocks, personLink, personPage } from './people.ts';
import type { ViewRequest } from './view.ts';

const FROZEN: Link = { text: 'frozen', tone: 'bad' };
const MAX_NAMES = 8;

export async function access({ client, log, period, params }: ViewRequest): Promise<Document> {
  const current = await client.audit('GetAccess', {});
  const model = activeModel({ ...current, frozen: current.frozen.filter((one) => !isWorkloadRemoval(one)) });
  const person = params.get('person');
  if (person) return await personPage(model, person, log);
  const { found, gaps } = await askForPage(log, period, (all) =>
    accessChanges(logsOf(all), period, (hash) => storedPolicy([{ client }], hash)),
  );
  const { changes } = found;
  const changeBlocks = accessChangeBlocks(changes, 'No change of access was found in this period.', true);
  const changed: Stat = { label: 'Changes', value: changes.length, note: 'in the period' };
  return {
    title: 'Access',
    subtitle: `Who holds power now, and the changes of ${formatPeriod(period)}`,
    gaps: textsOf([...verdictOf(gaps, 'absence').blocking, ...found.gaps]),
    sections: [
      { blocks: [{ type: 'stats', stats: [...statsOf(model), changed] }] },
      { title: 'People', blocks: peopleBlocks(model) },
      { title: 'Administrators and roles', blocks: roleBlocks(model) },
      { title: 'Approvers', blocks: approverBlocks(model) },
      { title: 'Freezes', blocks: freezeBlocks(model) },
      { title: 'Workloads', blocks: workloadBlocks(model) },
      { title: 'Changes, most dangerous first', blocks: changeBlocks },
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

/** These tables do not depend on the period, so a shorter one would not show more. */
function table<Row>(
  rows: readonly Row[],
  empty: string,
  columns: Record<string, (row: Row) => Inline>,
): Block[] {
  const shown = rows.slice(0, MAX_ROWS).map((row) => Object.values(columns).map((cell) => cell(row)));
  const block: Block = { type: 'table', columns: Object.keys(columns), rows: shown, empty };
  if (rows.length === shown.length) return [block];
  const count = `Showing ${shown.length} of ${formatCount(rows.length)} rows. For all, run `;
  return [block, paragraph([count, suggest(lastmileLine`audit access-review --json`), '.'])];
}

function identityCell(one: Identity): Inline {
  const badges = marksOf(one).map(
    (text): Inline => [' ', { text, tone: /frozen|freezes/.test(text) ? 'bad' : 'warning' }],
  );
  return [one.isWildcard ? code(one.identity) : workloadLink(one.identity), badges];
}

function roleBlocks(model: AccessModel): Block[] {
  const roles = table(model.loaded.roles, 'There is no administrator and no role.', {
    Role: ({ id }) => code(id),
    Members: ({ members }) => joined(members.map((member) => identityCell(model.holderOf(member)))),
    May: powersOf,
  });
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
  if (id === ADMINISTRATORS_ROLE) return 'Call every Admin and Audit method';
  if (tenant !== undefined) {
    return ['Manage the keys and rules of the tenant, under ', code(`${tenant.prefix}/`)];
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
    methods.includes('Admin.*') ? 'operate the broker and its keys' : '',
    methods.includes('Audit.*') ? 'read the audit log and its findings' : '',
    methods.some(isRead) && !methods.includes('Admin.*') ? "read parts of the broker's state" : '',
    others.length > 0 ? `call ${someOf(others)}` : '',
  ];
  return clauses
    .filter(Boolean)
    .join('; ')
    .replace(/^./, (first) => first.toUpperCase());
}

function approverBlocks(model: AccessModel): Block[] {
  const approverCell = ({ id, groups, isFrozen, isAdministrator }: Approval['approvers'][number]): Inline => [
    personLink(id),
    ` (${groups.join(', ')})`,
    isFrozen ? [' ', FROZEN] : '',
    isAdministrator ? [' ', { text: 'administrator', tone: 'warning' }] : '',
  ];
  return table(model.approvals(), 'No rule needs approval.', {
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

function freezeBlocks({ frozen }: AccessModel): Block[] {
  return table(frozen.all, 'Nothing is frozen.', {
    Kind: ({ kind }) => kind,
    Subject: ({ subject }) => code(subject),
  });
}

function workloadBlocks(model: AccessModel): Block[] {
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
  const blocks = table(rows, 'No rule allows a workload anything.', {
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
  const hint = [
    'A freeze or a time window stops a blocked key. For the conditions, run ',
    suggest(lastmileLine`audit access-review --key KEY`),
    '.',
  ];
  return [...blocks, paragraph(hint)];
}

function firstOf(items: readonly Inline[]): Inline {
  if (items.length === 0) return 'none';
  const rest = items.length - MAX_NAMES;
  return [joined(items.slice(0, MAX_NAMES)), rest > 0 ? ` and ${formatCount(rest)} more` : ''];
}
