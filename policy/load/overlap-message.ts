/** Words the error for a bypass, with the edits that end it. */

import { alternativesOf } from '../condition/comparisons.ts';
import type { Operation } from '../operations.ts';
import { type Pattern, patternsOverlap } from '../rule/pattern.ts';
import type { YamlPath } from '../source/source.ts';
import type { LoadedRule } from './load-rule.ts';
import type { Bypass } from './overlap-search.ts';
import { asRawDecryption } from './raw-decryption.ts';
import { isCovered, TermOverlaps } from './term-overlap.ts';

type Issue = [path: YamlPath, message: string];

/** A condition of this length is readable, and within the limit on an expression's nodes. */
const MAX_CONDITION_LENGTH = 600;
const LIST = new Intl.ListFormat('en-GB');
const SIDES = {
  keys: { name: 'key.name', path: 'key.path', first: 0 },
  workloads: { name: 'workload.id', path: 'workload.path', first: 1 },
} as const;

export function describeBypass(bypass: Bypass): Issue {
  const { strict, other, lacking, lackingInTurn } = bypass;
  const isMutual = lackingInTurn.length > 0;
  const problem = `the rule \`${other.id}\` may allow requests of the rule \`${strict.id}\` without its ${LIST.format(lacking)}`;
  const isThroughRaw = bypass.operations.some((operation) => !strict.operations.includes(operation));
  const cause = isThroughRaw ? ', because `decrypt-raw` can read the same ciphertexts' : '';
  const inTurn = isMutual
    ? `, and \`${strict.id}\` lacks the ${LIST.format(lackingInTurn)} of \`${other.id}\``
    : '';
  const onlyLimits = [...lacking, ...lackingInTurn].every((term) => term === 'limits');
  const sharing = onlyLimits
    ? '; or move each limit to the top-level `limits` and list its name in both rules'
    : '';
  const declarations = [declaration(strict, other), ...(isMutual ? [declaration(other, strict)] : [])];
  const deliberate = `if this is deliberate, ${declarations.join(', and ')}`;
  const message = `${problem}${cause}${inTurn}: ${separation(bypass)}${sharing}; ${deliberate}`;
  return [['rules', strict.index, lacking[0] ?? 'id'], message];
}

export function unfinishedSearch({ id, index }: LoadedRule): Issue {
  return [
    ['rules', index, 'id'],
    `cannot prove that no other rule allows requests of the rule \`${id}\` on other terms, because too many rules differ only in intricate conditions: give them different \`workloads\` or \`keys\`, or let each condition require its own value of one field with \`==\` or \`in\``,
  ];
}

function declaration({ id, alternatives }: LoadedRule, other: LoadedRule): string {
  if (alternatives === undefined) return `add \`alternatives: [${yamlId(other.id)}]\` to \`${id}\``;
  return `add \`${yamlId(other.id)}\` to the \`alternatives\` of \`${id}\``;
}

/** Quotes an id that YAML may read as a number, a boolean or null. */
function yamlId(id: string): string {
  return /^(?:\d|(?:true|false|null)$)/i.test(id) ? JSON.stringify(id) : id;
}

/** Never advises to take requests away from a rule whose terms the other lacks, unless each lacks the other's. */
function separation({ strict, other, operations, lackingInTurn }: Bypass): string {
  const isMutual = lackingInTurn.length > 0;
  const covered = operations.every((one) => strict.operations.includes(one))
    ? strict
    : asRawDecryption(strict);
  const edit =
    exclusion(other, covered, operations) ?? (isMutual ? exclusion(strict, other, operations) : undefined);
  if (edit !== undefined) return edit;
  if (isMutual) return 'merge the two rules, or narrow one of them so that no request matches both';
  // Its `networks` or `when` would otherwise go with it.
  const copy = other.dynamic === undefined ? '' : ` after you copy its conditions to \`${strict.id}\``;
  return `remove \`${other.id}\`${copy}, or narrow it so that no request matches both rules`;
}

/** Returns an edit of `wide` that leaves the requests of `narrow` to that rule, if `wide` has others and the edit works. */
function exclusion(wide: LoadedRule, narrow: LoadedRule, shared: readonly Operation[]): string | undefined {
  const tests = [...namesTest(wide, narrow, 'keys'), ...namesTest(wide, narrow, 'workloads')];
  if (shared.length < wide.operations.length) tests.push(oneOf('request.operation', shared));
  const copied = portableCondition(narrow, wide);
  if (copied !== undefined) tests.push(copied);
  if (tests.length === 0) return undefined;
  const condition = `!(${joined(tests, '&&')})`;
  const old = wide.dynamic?.when;
  if (condition.length + (old?.length ?? 0) > MAX_CONDITION_LENGTH) return undefined;
  const added = alternativesOf(condition, true);
  const overlaps = new TermOverlaps([]);
  if (shared.some((operation) => overlaps.mayShare(wide, narrow, operation, added))) return undefined;
  if (old === undefined) return `add \`when: '${condition.replaceAll("'", "''")}'\` to \`${wide.id}\``;
  return `put the \`when\` of \`${wide.id}\` in parentheses and append \`&& ${condition}\``;
}

/** Returns the rule's condition if it is valid in `target`, and means the same there. */
function portableCondition({ operations, dynamic }: LoadedRule, target: LoadedRule): string | undefined {
  const when = dynamic?.when?.trim();
  if (when === undefined || operations.join() !== target.operations.join()) return undefined;
  return /claims|[\n`]|\s\/\//.test(when) ? undefined : when;
}

/** Returns no test if `narrow` has every name of `wide`. */
function namesTest(wide: LoadedRule, narrow: LoadedRule, side: keyof typeof SIDES): string[] {
  const isWithin = (pattern: Pattern): boolean => isCovered([pattern], narrow[side]);
  if (wide[side].every(isWithin)) return [];
  const shared = narrow[side].filter((one) => wide[side].some((own) => patternsOverlap(one, own)));
  const names = shared.filter(({ exact }) => exact).map(({ text }) => text);
  const tests = shared.filter(({ exact }) => !exact).map((pattern) => patternTest(pattern, side));
  if (names.length > 0) tests.unshift(oneOf(SIDES[side].name, names));
  return [joined(tests, '||')];
}

/** Is true for every name that matches. With a literal between two `**`, it is also true for others. */
function patternTest({ segments }: Pattern, side: keyof typeof SIDES): string {
  const { name, path, first } = SIDES[side];
  const run = segments.indexOf('**');
  const fewest = segments.filter((segment) => segment !== '**').length - first;
  const tests = [`size(${path}) ${run < 0 ? '==' : '>='} ${fewest}`];
  for (const [i, segment] of (run < 0 ? segments : segments.slice(0, run)).entries()) {
    const field = i < first ? 'workload.trustDomain' : `${path}[${i - first}]`;
    if (segment !== '*') tests.push(`${field} == "${segment}"`);
  }
  const suffix = segments.slice(segments.findLastIndex((segment) => segment.includes('*')) + 1).join('/');
  if (run >= 0 && suffix !== '') tests.push(`${name}.endsWith("${suffix}")`);
  return tests.join(' && ');
}

function oneOf(field: string, values: readonly string[]): string {
  const texts = values.map((value) => `"${value}"`);
  return texts.length === 1 ? `${field} == ${texts[0]}` : `${field} in [${texts.join(', ')}]`;
}

function joined(tests: readonly string[], operator: '&&' | '||'): string {
  if (tests.length === 1) return tests.join();
  return tests.map((test) => (/\|\||\?/.test(test) ? `(${test})` : test)).join(` ${operator} `);
}
