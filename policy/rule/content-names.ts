/** Reads the content constraints that say what a rule is about, such as audiences, unlike bounds such as a lifetime. */

import { isRecord } from '../../broker/base/unknown.ts';
import type { DecisionInputs, Facts } from '../decision.ts';
import { matchesText } from '../names/text-pattern.ts';
import type { FactsType } from '../operations.ts';
import { DEFAULT_SSH_TYPE } from '../schema/defaults.ts';
import type { TypedConstraints } from './typed-rule.ts';

interface NameList {
  readonly type: FactsType;
  patterns(typed: TypedConstraints): readonly string[] | undefined;
  /** Returns one name or a list of them. */
  names(facts: Facts): unknown;
}

const LISTS: readonly NameList[] = [
  { type: 'jwt', patterns: ({ jwt }) => jwt?.issuers, names: ({ iss }) => iss },
  { type: 'jwt', patterns: ({ jwt }) => jwt?.subjects, names: ({ sub }) => sub },
  { type: 'jwt', patterns: ({ jwt }) => jwt?.audiences, names: ({ aud }) => aud },
  { type: 'jwt', patterns: ({ jwt }) => jwt?.types, names: ({ header }) => fieldOf(header, 'typ') },
  { type: 'x509', patterns: ({ certificate }) => certificate?.profiles, names: ({ profile }) => profile },
  { type: 'dsse', patterns: ({ dsse }) => dsse?.payloadTypes, names: ({ payloadType }) => payloadType },
  { type: 'dsse', patterns: ({ dsse }) => dsse?.predicateTypes, names: ({ predicateType }) => predicateType },
  {
    type: 'dsse',
    patterns: ({ dsse }) => dsse?.subjects,
    names: ({ subjects }) => [subjects].flat().map((subject) => fieldOf(subject, 'name')),
  },
  { type: 'ssh', patterns: ({ ssh }) => ssh?.principals, names: ({ principals }) => principals },
  { type: 'ssh', patterns: ({ ssh }) => ssh && (ssh.types ?? [DEFAULT_SSH_TYPE]), names: ({ type }) => type },
];

/** Returns each of the rule's lists of names, in a fixed order. Undefined stands for any name. */
export function nameLists(typed: TypedConstraints): (readonly string[] | undefined)[] {
  return LISTS.map(({ patterns }) => patterns(typed));
}

/** True if, for one of the rule's lists, the content has names and none of them is listed. */
export function excludesContent(typed: TypedConstraints, content: DecisionInputs['typed']): boolean {
  return LISTS.some((list) => {
    if (content?.type !== list.type) return false;
    const patterns = list.patterns(typed);
    if (patterns === undefined) return false;
    const found = list.names(content.facts);
    const names: unknown[] = Array.isArray(found) ? found : [found];
    const isOther = (name: unknown): boolean =>
      typeof name === 'string' && !patterns.some((pattern) => matchesText(pattern, name));
    return names.length > 0 && names.every(isOther);
  });
}

function fieldOf(value: unknown, name: string): unknown {
  return isRecord(value) ? value[name] : undefined;
}
