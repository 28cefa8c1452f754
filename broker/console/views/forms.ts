/** Defines the forms that take a name. A view shows one empty or filled in, and an error page with its message. */

import { ENTRY_KINDS } from '../../audit/entry/entry-format.ts';
import { DIMENSIONS } from '../../audit/query/dimensions.ts';
import { hiddenFields } from '../../evidence/document/builders.ts';
import type { Form } from '../../evidence/document/document.ts';
import { SUSPECT_KINDS } from '../../incident/impact/report.ts';
import { conditionsIn } from './entry-links.ts';
import { periodFields } from './period.ts';

type Field = Form['fields'][number];

export const IMPACT_KINDS = [...SUSPECT_KINDS, 'measurement'] as const;

/** Each takes all the values of its condition, with commas between them. */
export const SEARCH_FIELDS: readonly Field[] = [
  { name: 'workload', label: 'Workload', placeholder: 'payments, or spiffe://example.org/ns/payments/**' },
  { name: 'key', label: 'Key', placeholder: 'payments/*' },
  { name: 'kind', label: 'Kind', options: ['', ...ENTRY_KINDS] },
  { name: 'decision', label: 'Decision', options: ['', 'allow', 'deny'] },
];
const OTHER_FIELDS = DIMENSIONS.filter((name) => !SEARCH_FIELDS.some((field) => field.name === name));

const LOOKUPS = {
  '/workload': {
    name: 'id',
    label: 'Open any workload',
    placeholder: 'payments, or spiffe://example.org/ns/…',
  },
  '/key': { name: 'name', label: 'Open any key', placeholder: 'payments/jwt' },
  '/access': { name: 'person', label: 'Open any person', placeholder: "An approver's id or a SPIFFE ID" },
} as const satisfies Record<string, Field>;

export function lookupForm(path: keyof typeof LOOKUPS, params: URLSearchParams): Form {
  const field = LOOKUPS[path];
  const fields = [{ ...field, value: params.get(field.name) ?? undefined }, ...periodFields(params)];
  return { type: 'form', action: path, submit: 'Open', fields };
}

/** `text` is empty until the user has named something. */
export function impactChoice(params: URLSearchParams): { kind: (typeof IMPACT_KINDS)[number]; text: string } {
  const kind = IMPACT_KINDS.find((one) => params.has(one)) ?? 'workload';
  return { kind, text: params.get(kind) ?? '' };
}

export function impactForm(params: URLSearchParams): Form {
  const { kind, text } = impactChoice(params);
  const fields = [
    { name: 'kind', label: 'Compromised item', options: IMPACT_KINDS, value: kind },
    { name: 'name', label: 'Its name', value: text },
    ...periodFields(params),
  ];
  return { type: 'form', action: '/impact', submit: 'Assess', fields };
}

/** Returns the conditions that have no field of their own. Search lists each, with a link that removes it. */
export function otherConditions(params: URLSearchParams): [name: string, value: string][] {
  const others = conditionsIn(params).filter(([name]) => !SEARCH_FIELDS.some((field) => field.name === name));
  const where = params.get('where');
  return where ? [...others, ['where', where]] : others;
}

export function searchForm(params: URLSearchParams): Form {
  const listed = (name: string): string => params.getAll(name).filter(Boolean).join(', ');
  const fields = [
    ...SEARCH_FIELDS.map((field) => ({ ...field, value: listed(field.name) })),
    { name: 'field', label: 'Another field', options: OTHER_FIELDS, value: 'operation' },
    { name: 'value', label: 'Its value' },
    ...hiddenFields(otherConditions(params)),
    ...periodFields(params),
  ];
  return { type: 'form', action: '/search', submit: 'Search', fields };
}
