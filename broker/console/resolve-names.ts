/** Looks up every name in an address before its view runs, with the code that the CLI uses. */

import { History } from '../audit/history/history.ts';
import { textsOf } from '../audit/history/verdict.ts';
import { logsOf } from '../audit/query/multi-log.ts';
import { LastmileError } from '../client/transport/errors.ts';
import { code, joined, notice } from '../evidence/document/builders.ts';
import type { Block, Document, Inline } from '../evidence/document/document.ts';
import { viewLink } from '../evidence/document/links.ts';
import { BrokerNames } from '../evidence/query/known-names.ts';
import { TokenNames } from '../evidence/query/token-names.ts';
import { isDefined, type MissingName, missingNames, needsChoice } from '../evidence/query/unknown-names.ts';
import { formPage } from './form-page.ts';
import { isOneName, NAMED_VIEWS, type NamedView, type NameField } from './name-fields.ts';
import { leafIn } from './views/entry-links.ts';
import { InputError } from './views/input-error.ts';
import { missingNameText } from './views/missing-names.ts';
import type { View, ViewRequest } from './views/view.ts';

interface Miss {
  readonly field: NameField;
  readonly missing: MissingName;
}

const NOT_LOOKED_UP = 'The names could not be looked up, so a zero may come from a mistyped one.';

/** Runs the view with whole names. If it has nothing to show for a name, returns its form with the suggestions. */
export async function withResolvedNames(path: string, view: View, request: ViewRequest): Promise<Document> {
  if (path === '/entry') return chooseLog(request) ?? (await view(request));
  const named = NAMED_VIEWS.get(path);
  if (named === undefined) return await view(request);
  const fields = named.names(request.params);
  const notices: Block[] = [];
  const onFailure = () => notices.push(notice('warning', NOT_LOOKED_UP));
  const all = await missesOf(request, fields, named.field !== undefined, onFailure);
  let { params } = request;
  const misses: Miss[] = [];
  for (const miss of all) {
    const whole = soleCandidate(miss.missing);
    if (whole === undefined) {
      misses.push(miss);
      continue;
    }
    params = replaced(params, miss.field, whole);
    notices.push(notice('warning', [code(miss.field.value), ' stands for ', code(whole), '.']));
  }
  const textOf = ({ field, missing }: Miss): Inline =>
    missingNameText(missing, (name) => `${path}?${replaced(params, field, name)}`);
  if (await hasNothingToShow(request, named, fields, misses)) {
    const errors = misses.map((miss) => ({ ...miss.field, text: textOf(miss) }));
    const gaps = textsOf(misses.flatMap(({ missing }) => missing.gaps ?? []));
    return { ...formPage(named, params, errors), gaps };
  }
  const document = await view({ ...request, params });
  const blocks = [...notices, ...misses.map((miss) => notice('warning', textOf(miss)))];
  return blocks.length === 0 ? document : { ...document, sections: [{ blocks }, ...document.sections] };
}

async function missesOf(
  request: ViewRequest,
  fields: readonly NameField[],
  needsOne: boolean,
  onFailure: () => void,
): Promise<Miss[]> {
  const { client, log, period } = request;
  const sources = { history: new History(logsOf(log)), brokers: [{ client }] };
  const asked = fields.map(({ kind, name }) => ({ kind, name, needsOne }));
  const found = await missingNames(sources, asked, { period, onFailure });
  const misses: Miss[] = [];
  for (const field of fields) {
    const { parameter, value, kind, name } = field;
    const missing = found.find((one) => one.kind === kind && one.name === name);
    if (missing !== undefined && !(await isKnownToBroker(request, missing))) {
      misses.push({
        field,
        missing: needsOne || parameter === 'onBehalfOf' ? withSingleNames(missing) : missing,
      });
    }
    if (missing === undefined && needsChoice({ kind, name, needsOne })) {
      throw new InputError(parameter, value, `\`${value}\` could not be looked up`, 'give the whole name');
    }
  }
  return misses;
}

/** The log may be pruned or hidden from a role that can still ask the broker about a key or a token. */
async function isKnownToBroker(request: ViewRequest, { kind, name, gaps }: MissingName): Promise<boolean> {
  if (gaps === undefined) return false;
  if (kind === 'token') {
    const { names, serials } = await TokenNames.read(request);
    return names.includes(name) || serials.includes(name);
  }
  if (kind !== 'key' || !isOneName(kind, name)) return false;
  try {
    return (await request.client.admin('GetKey', { key: name })).versions.length > 0;
  } catch (error) {
    if (error instanceof LastmileError) return false;
    throw error;
  }
}

function withSingleNames(missing: MissingName): MissingName {
  const { kind, nearest, candidates = [] } = missing;
  const isSingle = (name: string): boolean => isOneName(kind, name);
  return { ...missing, nearest: nearest.filter(isSingle), candidates: candidates.filter(isSingle) };
}

/** A name that is valid as it stands is never replaced, because it may be another one that does not exist. */
function soleCandidate(missing: MissingName): string | undefined {
  const [first, ...others] = missing.candidates ?? [];
  return others.length === 0 && needsChoice({ ...missing, needsOne: true }) ? first : undefined;
}

function replaced(params: URLSearchParams, field: NameField, name: string): URLSearchParams {
  const { parameter, value, prefix = '', suffix = '' } = field;
  const pairs = [...params].map(([one, text]): [string, string] =>
    one === parameter && text === value ? [one, prefix + name + suffix] : [one, text],
  );
  return new URLSearchParams(pairs);
}

async function hasNothingToShow(
  { client, log }: ViewRequest,
  { field, showsWithoutEntries }: NamedView,
  fields: readonly NameField[],
  misses: readonly Miss[],
): Promise<boolean> {
  if (misses.some(({ missing }) => needsChoice({ ...missing, needsOne: field !== undefined }))) return true;
  const unlogged = misses.filter(({ missing }) => !missing.wasRequested);
  // The values of one parameter are alternatives, so the others may still match.
  const isAlone = ({ field: { parameter } }: Miss): boolean =>
    fields.every((other) => other.parameter !== parameter || unlogged.some((miss) => miss.field === other));
  const [missing] = unlogged.filter(isAlone).map((miss) => miss.missing);
  if (missing === undefined) return false;
  if (showsWithoutEntries === 'nothing') return true;
  if (showsWithoutEntries === 'steps' && !(missing.isCertain && isDefined(missing.kind))) return false;
  return !(await new BrokerNames(client, log).mentions(missing.kind, missing.name));
}

/** Each member of a cluster has an entry with that index. Returns undefined if the address names a log that was read. */
function chooseLog({ log, params }: ViewRequest): Document | undefined {
  const origins = logsOf(log).map(({ origin }) => origin);
  const given = params.get('log') ?? '';
  if (origins.includes(given) || origins.includes('')) return undefined;
  const leaf = leafIn(params, 'leaf');
  const links = origins.map((origin) => code(origin, viewLink('/entry', { leaf, log: origin })));
  const fact = given === '' ? 'Each broker has its own log.' : ['No log of ', code(given), ' was read.'];
  const choice = notice('warning', [fact, ' Open this entry of ', joined(links), '.']);
  return { title: `Entry #${leaf}`, gaps: [], sections: [{ blocks: [choice] }] };
}
