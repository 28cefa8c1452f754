/**
 * Finds what is dangerous in the lines that describe a change, which any release may have written. A copy of the log
 * has nothing else: it lacks the policies' texts, and may lack the administrators.
 */

import { byRank, markedGain } from '../../../../policy/diff/gain-ranks.ts';
import { loggedGains, UNNAMED_GAIN } from '../../../../policy/diff/logged-lines.ts';
import { caveatRisks, type Risk, risk, riskOf } from './change-danger.ts';

/** A line, and the indented lines below it. */
interface Item {
  readonly title: string;
  readonly fields: string[];
}

const PART = /^(\w+) (?:(\S+) )?(added|removed|changed)\b/;
const NEW_MEMBERS = /^(?:members|owners): (?:adds )?(["[].*)$/;
const PEOPLE_PARTS: readonly string[] = ['role', 'tenant', 'group', 'approver'];
const QUORUM_FIELD = /^(quorum|governance)\b/;

/** Puts each item's indented fields on its line. */
export function joinedLines(lines: readonly string[]): string[] {
  return itemsOf(lines).map(itemText);
}

export function loggedPolicyRisks(lines: readonly string[]): Risk[] {
  const items = itemsOf(lines);
  const found = loggedGains(lines);
  const marked = markedRisks(lines, items.flatMap(newPeople));
  const hasGain = found.some(({ workloads }) => workloads !== undefined);
  const ofItems = marked.length > 0 ? marked : inferredRisks(items, lines, hasGain);
  const known = new Set(ofItems.map(({ text }) => text));
  const others = found.filter(({ text }) => !known.has(text)).map(riskOf);
  return [...ofItems, ...caveatRisks(lines), ...others].sort(byRank);
}

/** @param joiners from the changed lines, which say who joins which role */
function markedRisks(lines: readonly string[], joiners: readonly Risk[]): Risk[] {
  const byStart = new Map(joiners.map((one) => [one.text, one]));
  return lines.flatMap((line) => {
    const gain = markedGain(line);
    if (gain === undefined) return [];
    return { ...byStart.get(gain.text.replace(/(,| \().*/, '')), ...risk(gain.rank, gain.text) };
  });
}

/** For an entry without marked lines, which lists only the changed items. */
function inferredRisks(items: readonly Item[], lines: readonly string[], hasGain: boolean): Risk[] {
  return [
    ...(hasGain ? items.flatMap(lostDenial) : []),
    ...items.flatMap((item) => lostQuorum(item, lines)),
    ...items.flatMap(newPeople),
    ...items.flatMap((item) => widerPower(item, items)),
  ];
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
  return [risk('weaker control', `${title}, which may have been a deny rule`)];
}

function lostQuorum(item: Item, lines: readonly string[]): Risk[] {
  if (!losesQuorum(item, lines)) return [];
  return [risk(item.title.startsWith('governance') ? 'weaker governance' : 'weaker control', itemText(item))];
}

function losesQuorum({ title, fields }: Item, lines: readonly string[]): boolean {
  const [, part = '', id = '', change] = PART.exec(title) ?? [];
  const isControl = part === 'governance' || part === 'lifecycle';
  if (change === 'removed') return isControl;
  if (change !== 'changed') return false;
  if (isControl) return lines.some((line) => UNNAMED_GAIN.exec(line)?.[1] === part);
  const quorum = fields.filter((field) => QUORUM_FIELD.test(field));
  if (quorum.some((field) => field.startsWith('quorum: no longer given'))) return true;
  if (!quorum.some((field) => / becomes |: adds |: drops |no longer given/.test(field))) return false;
  // A stricter quorum gives nobody anything under this rule.
  return loggedGains(lines).some(({ rules }) => rules?.includes(id));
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
      return { ...risk('power to destroy keys', `${who} now administers the tenant ${id}`), who };
    }
    const rank = id === 'auditors' ? 'new auditor' : 'new power';
    return { ...risk(rank, `${who} joined the role ${id}`), who, role: id };
  });
}

function newApprover(who: string, text: string): Risk {
  return { ...risk('new power', text), who, role: 'approvers' };
}

function widerPower({ title }: Item, items: readonly Item[]): Risk[] {
  const [, part = '', id] = UNNAMED_GAIN.exec(title) ?? [];
  if (['clock', 'weights', 'governance', 'lifecycle'].includes(part)) return [risk('wider access', title)];
  if (!PEOPLE_PARTS.includes(part)) return [];
  const item = items.find((one) => one.title.startsWith(`${part} ${id} `));
  if (item === undefined) return [risk('new power', title)];
  // `newPeople` names those who join. What remains is a change to the powers or the keys of those who were there.
  if (item.title.startsWith(`${part} ${id} added`) && newPeople(item).length > 0) return [];
  const isOnlyPeople = item.fields.every((field) => /^(members|owners):/.test(field));
  if (part === 'group' || (isOnlyPeople && newPeople(item).length > 0)) return [];
  return [risk('new power', itemText(item))];
}
