/** Lists, for each view, its form and the names in its address. */

import { isKeyName } from '../../policy/names/key-name.ts';
import { spiffeIdOrUndefined } from '../../policy/rule/scope.ts';
import type { Form } from '../evidence/document/document.ts';
import { suspectNamed } from '../evidence/impact/suspects.ts';
import type { NameKind } from '../evidence/query/known-names.ts';
import { isShortened } from '../evidence/query/similar-names.ts';
import { needsChoice } from '../evidence/query/unknown-names.ts';
import { conditionsIn, conditionValue } from './views/entry-links.ts';
import { impactChoice, impactForm, lookupForm, searchForm } from './views/forms.ts';
import { InputError, parsedAs } from './views/input-error.ts';

/** One name in an address. */
export interface NameField {
  readonly parameter: string;
  /** As in the address. */
  readonly value: string;
  readonly kind: NameKind;
  /** As entries record it, unless it is shortened. */
  readonly name: string;
  /** What the value has around the name, such as `approver/`, or a key's `@2`. */
  readonly prefix?: string;
  readonly suffix?: string;
}

export interface NamedView {
  readonly title: string;
  form(params: URLSearchParams): Form;
  /** The form's field for every error, if it takes only one name. */
  readonly field?: string;
  /** @throws InputError for a value that is neither a name nor a part of one */
  names(params: URLSearchParams): NameField[];
  /** What the view has to show for a name that no entry has: nothing, its present state, or also how to contain it. */
  readonly showsWithoutEntries: 'nothing' | 'state' | 'steps';
}

const APPROVER = 'approver/';
const SAME_SPELLING: readonly NameKind[] = [
  'workload',
  'key',
  'approver',
  'rule',
  'token',
  'operation',
  'reason',
  'algorithm',
  'issuer',
  'approval',
  'policy',
  'credential',
  'credentialKey',
  'evidence',
  'ca',
  'peer',
];
/** By a search's dimension or an assessment's kind. */
const KINDS: ReadonlyMap<string, NameKind> = new Map([
  ...SAME_SPELLING.map((kind): [string, NameKind] => [kind, kind]),
  ['onBehalfOf', 'workload'],
  ['subject', 'workload'],
]);

export const NAMED_VIEWS: ReadonlyMap<string, NamedView> = new Map<string, NamedView>([
  ['/search', { title: 'Search', form: searchForm, names: searchNames, showsWithoutEntries: 'nothing' }],
  [
    '/impact',
    { title: 'Impact', form: impactForm, field: 'name', names: impactNames, showsWithoutEntries: 'steps' },
  ],
  [
    '/workload',
    {
      title: 'Workloads',
      form: (params) => lookupForm('/workload', params),
      field: 'id',
      names: (params) => lookupName(params, 'id', 'workload'),
      showsWithoutEntries: 'state',
    },
  ],
  [
    '/key',
    {
      title: 'Keys',
      form: (params) => lookupForm('/key', params),
      field: 'name',
      names: (params) => lookupName(params, 'name', 'key'),
      showsWithoutEntries: 'state',
    },
  ],
  // A person has several names, so the view makes the lookup of `audit access-review --person`.
  [
    '/access',
    {
      title: 'Access',
      form: (params) => lookupForm('/access', params),
      field: 'person',
      names: () => [],
      showsWithoutEntries: 'state',
    },
  ],
]);

function searchNames(params: URLSearchParams): NameField[] {
  const names = conditionsIn(params).flatMap(([parameter, value]) => conditionName(parameter, value));
  const [key, ...otherKeys] = params.getAll('key');
  if (!key || otherKeys.length > 0) return names;
  const versions = params.getAll('version').filter(Boolean);
  return [
    ...names,
    ...versions.map(
      (value): NameField => ({ parameter: 'version', value, kind: 'version', name: `${key}@${value}` }),
    ),
  ];
}

function conditionName(parameter: string, value: string): NameField[] {
  const kind = KINDS.get(parameter);
  if (kind !== undefined && isShortened({ kind, name: value })) {
    return [{ parameter, value, kind, name: value }];
  }
  const name = conditionValue(parameter, value);
  if (kind === undefined) return [];
  if (kind !== 'workload' || name.startsWith('spiffe://')) return [{ parameter, value, kind, name }];
  // The other callers are approvers, the broker itself, and whoever was not authenticated.
  if (!name.startsWith(APPROVER)) return [];
  return [{ parameter, value, kind: 'approver', name: name.slice(APPROVER.length), prefix: APPROVER }];
}

function impactNames(params: URLSearchParams): NameField[] {
  const { kind: parameter } = impactChoice(params);
  if (parameter === 'measurement') return [];
  const kind = KINDS.get(parameter);
  const values = params.getAll(parameter).filter(Boolean);
  return values.flatMap((value): NameField[] => {
    if (kind !== undefined && isPartial(kind, value)) return [{ parameter, value, kind, name: value }];
    const suspect = parsedAs(parameter, value, () => suspectNamed(parameter, value, 'this field'));
    // The assessment also follows a credential's key, so only it can tell that a whole digest matches nothing.
    if (kind === undefined || kind === 'credential' || kind === 'ca') return [];
    const name = kind === 'key' ? suspect.name.replace(/@\d+$/, '') : suspect.name;
    return [{ parameter, value, kind, name, suffix: suspect.name.slice(name.length) }];
  });
}

function lookupName(params: URLSearchParams, parameter: string, kind: 'key' | 'workload'): NameField[] {
  const value = params.get(parameter);
  if (!value) return [];
  if (isOneName(kind, value) || isPartial(kind, value)) return [{ parameter, value, kind, name: value }];
  throw new InputError(
    parameter,
    value,
    `\`${value}\` is not ${kind === 'key' ? 'a key name' : 'a SPIFFE ID'}`,
  );
}

/** False for a pattern, and for a caller without a page, such as the broker itself. */
export function isOneName(kind: NameKind, name: string): boolean {
  if (kind === 'key') return isKeyName(name);
  return kind !== 'workload' || spiffeIdOrUndefined(name) !== undefined;
}

function isPartial(kind: NameKind, name: string): boolean {
  return needsChoice({ kind, name, needsOne: true });
}
