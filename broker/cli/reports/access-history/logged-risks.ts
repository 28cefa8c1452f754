/**
 * Finds what is dangerous in the lines that describe a change, which any release may have written. A copy of the log
 * has nothing else: it lacks the policies' texts, and may lack the administrators.
 */

import { byDanger, GAIN, OTHER_GAIN, PEOPLE_PARTS, type Risk, workloadRisks } from './change-danger.ts';

/** A line, and the indented lines below it. */
interface Item {
  readonly title: string;
  readonly fields: string[];
}

const PART = /^(\w+) (?:(\S+) )?(added|removed|changed)\b/;
const NEW_MEMBERS = /^(?:members|owners): (?:adds )?(["[].*)$/;
const QUORUM_FIELD = /^(quorum|governance)\b/;

/** Puts each item's indented fields on its line. */
export function joinedLines(lines: readonly string[]): string[] {
  return itemsOf(lines).map(itemText);
}

export function loggedPolicyRisks(lines: readonly string[]): Risk[] {
  const items = itemsOf(lines);
  const hasGain = lines.some((line) => GAIN.test(line));
  return [
    ...(hasGain ? items.flatMap(lostDenial) : []),
    ...items.flatMap((item) => lostQuorum(item, lines)),
    ...items.flatMap(newPeople),
    ...items.flatMap((item) => widerPower(item, items)),
    ...workloadRisks(lines),
  ].sort(byDanger);
}

/** Returns whom a line such as `administrators: +ADDED -REMOVED` adds to one broker's file, or removes from it. */
export function loggedAdministrators(lines: readonly string[], sign: '+' | '-'): string[] {
  return lines
    .filter((line) => line.startsWith('administrators: '))
    .flatMap((line) => line.split(' '))
    .filter((word) => word.startsWith(`${sign}spiffe:`))
    .map((word) => word.slice(1));
}

function itemsOf(lines: readonly string[]): Item[] {
  const items: Item[] = [];
  for (const line of lines) {
    const last = items.at(-1);
    if (last !== undefined && line.startsWith(' ')) last.fields.push(line.trim());
    else items.push({ title: line, fields: [] });
  }
  return items;
}

function itemText({ title, fields }: Item): string {
  return fields.length === 0 ? title : `${title} (${fields.join('; ')})`;
}

function lostDenial({ title }: Item): Risk[] {
  if (!/^rule \S+ removed/.test(title)) return [];
  return [{ danger: 'lost-control', text: `${title}, which may have been a deny rule` }];
}

function lostQuorum(item: Item, lines: readonly string[]): Risk[] {
  return losesQuorum(item, lines) ? [{ danger: 'lost-control', text: itemText(item) }] : [];
}

function losesQuorum({ title, fields }: Item, lines: readonly string[]): boolean {
  const [, part = '', id = '', change] = PART.exec(title) ?? [];
  const isControl = part === 'governance' || part === 'lifecycle';
  if (change === 'removed') return isControl;
  if (change !== 'changed') return false;
  if (isControl) return lines.some((line) => OTHER_GAIN.exec(line)?.[1] === part);
  const quorum = fields.filter((field) => QUORUM_FIELD.test(field));
  if (quorum.some((field) => field.startsWith('quorum: no longer given'))) return true;
  if (!quorum.some((field) => / becomes |: adds |: drops |no longer given/.test(field))) return false;
  // A stricter quorum gives nobody anything under this rule.
  return lines.some((line) => GAIN.test(line) && line.split(/[ ,:]+/).includes(id));
}

function newPeople({ title, fields }: Item): Risk[] {
  const [, part, id = '', change] = PART.exec(title) ?? [];
  if (part === 'approver' && change === 'added') return [newApprover(id, `${id} became an approver`)];
  if (part === 'group') {
    const names = fields.flatMap((field) => /^gains (.+)$/.exec(field)?.[1] ?? []);
    return names.map((who) => newApprover(who, `${who} joined the approvers' group ${id}`));
  }
  if (part !== 'role' && part !== 'tenant') return [];
  const members = fields.flatMap((field) => NEW_MEMBERS.exec(field)?.[1]?.match(/(?<=")spiffe:[^"]+/g) ?? []);
  return members.map((who): Risk => {
    if (part === 'tenant') {
      return { danger: 'new-power', text: `${who} now administers the tenant ${id}`, who };
    }
    const danger = id === 'auditors' ? 'new-auditor' : 'new-power';
    return { danger, text: `${who} joined the role ${id}`, who, role: id };
  });
}

function newApprover(who: string, text: string): Risk {
  return { danger: 'new-power', text, who, role: 'approvers' };
}

function widerPower({ title }: Item, items: readonly Item[]): Risk[] {
  const [, part = '', id] = OTHER_GAIN.exec(title) ?? [];
  if (!PEOPLE_PARTS.includes(part)) return [];
  const item = items.find((one) => one.title.startsWith(`${part} ${id} `));
  if (item === undefined) return [{ danger: 'new-power', text: title }];
  // `newPeople` names those who join. What remains is a change to the powers or the keys of those who were there.
  if (item.title.startsWith(`${part} ${id} added`) && newPeople(item).length > 0) return [];
  const isOnlyPeople = item.fields.every((field) => /^(members|owners):/.test(field));
  if (part === 'group' || (isOnlyPeople && newPeople(item).length > 0)) return [];
  return [{ danger: 'new-power', text: itemText(item) }];
}
