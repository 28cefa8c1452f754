/** Describes a change to a field by the values that differ, one to a line, so that none hides among the unchanged. */

import { type LogicalOperator, operandsOf } from '../condition/operands.ts';
import { isMap, type PolicyDocument } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import { escapeHidden } from '../names/display-text.ts';
import { defaultAt } from './default-values.ts';

const OPERAND_NAMES: readonly (readonly [LogicalOperator, string])[] = [
  ['&&', 'condition'],
  ['||', 'alternative'],
];

/** Each line starts with the path of its value, such as `windows[0].to`. Undefined means that the field is absent. */
export function changedValueLines(path: string, old: unknown, next: unknown): string[] {
  if (canonical(old) === canonical(next)) return [];
  if (isMap(old) && isMap(next)) return memberLines(path, old, next);
  if (Array.isArray(old) && Array.isArray(next)) return listLines(path, old, next);
  if (path === 'when' && typeof old === 'string' && typeof next === 'string') {
    const lines = conditionLines(old, next, '');
    if (lines.length > 0) return lines;
  }
  const preset = defaultAt(path);
  if (isMap(preset)) return memberLines(path, isMap(old) ? old : {}, isMap(next) ? next : {});
  const absent = preset === undefined ? undefined : `the default ${canonical(preset)}`;
  const textOf = (value: unknown): string | undefined => (value === undefined ? absent : canonical(value));
  return [replacementLine(path, textOf(old), textOf(next))];
}

export function replacementLine(path: string, old: string | undefined, next: string | undefined): string {
  if (old === undefined) return `${path}: ${next}`;
  if (next === undefined) return `${path}: no longer given, was ${old}`;
  return `${path}: ${old} becomes ${next}`;
}

function memberLines(path: string, old: PolicyDocument, next: PolicyDocument): string[] {
  // Maps, because a name can be `constructor`.
  const before = new Map(Object.entries(old));
  const after = new Map(Object.entries(next));
  return [...new Set([...before.keys(), ...after.keys()])].flatMap((name) =>
    changedValueLines(`${path}.${name}`, before.get(name), after.get(name)),
  );
}

function listLines(path: string, old: readonly unknown[], next: readonly unknown[]): string[] {
  const removed = itemsOnlyIn(old, next);
  const added = itemsOnlyIn(next, old);
  if (removed.length + added.length === 0) return [`${path}: the same items, listed differently`];
  const areEdits = removed.length === added.length && [...removed, ...added].every(({ item }) => isMap(item));
  if (areEdits) {
    return added.flatMap(({ item, index }, i) =>
      changedValueLines(`${path}[${index}]`, removed[i]?.item, item),
    );
  }
  return [
    ...added.map(({ item }) => `${path}: adds ${canonical(item)}`),
    ...removed.map(({ item }) => `${path}: drops ${canonical(item)}`),
  ];
}

function itemsOnlyIn(
  list: readonly unknown[],
  other: readonly unknown[],
): { item: unknown; index: number }[] {
  const shared = new Set(other.map(canonical));
  return list.map((item, index) => ({ item, index })).filter(({ item }) => !shared.has(canonical(item)));
}

/**
 * Returns nothing if the conditions share no operand, or differ in none.
 * @param place names the enclosing operand, and is empty for a whole condition
 */
function conditionLines(old: string, next: string, place: string): string[] {
  for (const [operator, name] of OPERAND_NAMES) {
    const before = new Set(operandsOf(old, operator));
    const after = new Set(operandsOf(next, operator));
    if (before.isDisjointFrom(after)) continue;
    const dropped = [...before.difference(after)];
    const added = [...after.difference(before)];
    const inner = editedOperandLines(dropped, added);
    if (inner.length > 0) return inner;
    return [
      ...dropped.map((text) => `when: drops the ${name} ${quoted(text)}${place}`),
      ...added.map((text) => `when: adds the ${name} ${quoted(text)}${place}`),
    ];
  }
  return [];
}

/** Looks inside an operand, if it is the only one that changed. */
function editedOperandLines(dropped: readonly string[], added: readonly string[]): string[] {
  if (dropped.length !== 1 || added.length !== 1) return [];
  const [old = ''] = dropped;
  const [next = ''] = added;
  return conditionLines(old, next, `, in ${quoted(old)}`);
}

/** Avoids JSON's escaped quotes, unless the text could then break out of its line or its backticks. */
function quoted(text: string): string {
  return text.includes('`') || escapeHidden(text) !== text ? JSON.stringify(text) : `\`${text}\``;
}
