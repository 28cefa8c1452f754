/** Turns the parameters that a form or a person wrote into those that the views read. */

import { HIDDEN } from '../../policy/names/display-text.ts';
import { parseDuration } from '../../policy/names/duration.ts';
import { IMPACT_KINDS, SEARCH_FIELDS } from './views/forms.ts';

/** A caller chose these values, so a link must keep every character of one. */
const VERBATIM = /^(context|encryption|claim:|measurement$|where$)/;
const BLANK = new RegExp(` |${HIDDEN.source}`, 'u');
/** `status` writes a version as `KEY#VERSION`. */
const WITH_VERSION = /^(.+)[@#](\d+)$/;

export function tidyParameters(path: string, given: URLSearchParams): URLSearchParams {
  const params = new URLSearchParams();
  for (const [name, value] of given) params.append(name, VERBATIM.test(name) ? value : trimmed(value));
  foldLength(params);
  if (path === '/search') return searchParameters(params);
  if (path === '/impact') foldImpactChoice(params);
  const [, key] = WITH_VERSION.exec(params.get('name') ?? '') ?? [];
  if (path === '/key' && key !== undefined) params.set('name', key);
  return params;
}

/** Also removes the no-break and zero-width characters that come with a pasted value. */
function trimmed(text: string): string {
  const characters = [...text];
  const isVisible = (character: string): boolean => !BLANK.test(character);
  return characters.slice(characters.findIndex(isVisible), characters.findLastIndex(isVisible) + 1).join('');
}

/** A start such as `90d` without an end is a length, which the tabs keep. */
function foldLength(params: URLSearchParams): void {
  const since = params.get('since') ?? '';
  if (params.get('until') || parseDuration(since) === undefined) return;
  params.delete('since');
  params.set('period', since);
}

/** The form's choice replaces every earlier one. */
function foldImpactChoice(params: URLSearchParams): void {
  if (!params.has('kind') && !params.has('name')) return;
  const kind = IMPACT_KINDS.find((one) => one === params.get('kind')) ?? 'workload';
  const name = params.get('name') ?? '';
  for (const other of [...IMPACT_KINDS, 'kind', 'name']) params.delete(other);
  params.set(kind, name);
}

function searchParameters(given: URLSearchParams): URLSearchParams {
  const params = new URLSearchParams();
  for (const [name, text] of given) {
    if (name === 'field' || name === 'value') continue;
    const isList = SEARCH_FIELDS.some((field) => field.name === name);
    for (const value of isList ? text.split(',').map(trimmed) : [text]) {
      if (!params.has(name, value)) params.append(name, value);
    }
  }
  const [name, value] = newCondition(given);
  // A new value replaces the earlier ones, which would otherwise stay as alternatives.
  if (value !== '') params.set(name, value);
  splitVersion(params);
  return params;
}

/** A version applies to every key of a search, so only a single key can bring one. */
function splitVersion(params: URLSearchParams): void {
  const [given = '', ...others] = params.getAll('key');
  const [, key, version] = WITH_VERSION.exec(given) ?? [];
  if (others.length > 0 || key === undefined || version === undefined) return;
  params.set('key', key);
  params.set('version', version);
}

function newCondition(params: URLSearchParams): [name: string, value: string] {
  const field = params.get('field') ?? '';
  const value = params.get('value') ?? '';
  const [, name, own] = (field === 'encryption' && /^([^{=]+)=(.+)$/s.exec(value)) || [];
  return name === undefined || own === undefined ? [field, value] : [`encryption:${name}`, own];
}
