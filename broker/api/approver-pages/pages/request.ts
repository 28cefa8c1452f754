/** Renders an approval request in the browser, using only the document that the passkey signs. */

import type { TypedOperation } from '../../../../policy/operations.ts';
import type { SignedRequest } from '../../../proto/page-calls.ts';
import { type PolicyRequestText, type RequestedGain, readPolicyRequest } from './policy-request.ts';
import { fromBase64, toHex } from './wire.ts';

type Child = Node | string;
export type Row = readonly [name: string, value: Child];

/** Must equal `HIDDEN` in policy/names/display-text.ts. A test compares them. */
const HIDDEN = /(?! )[\p{C}\p{Default_Ignorable_Code_Point}\p{Z}\p{White_Space}\u{2800}\u{1d159}]/gu;
const SHOWN_TEXT_BYTES = 64 * 1024;
const SHOWN_BINARY_BYTES = 256;
/** Deeper values are shown as JSON, because each level narrows the column. */
const MAX_DEPTH = 3;
/** Further line breaks stay escaped, so that one value cannot push the rest off the screen. */
const MAX_PROSE_LINES = 10;
/** Further gains and notes are folded, except the dangerous gains. So is a longer edit. */
const UNFOLDED_ITEMS = 12;
const POLICY_CHANGE = 'policy.activate';
const LEADING_MEMBERS = ['subject', 'sub', 'dns', 'principals', 'key'];

/** The browser cannot load the table of operations, so the compiler checks that each typed operation has a title. */
const ACTIONS = new Map(
  Object.entries({
    '*': 'Standing grant',
    'sign-jwt': 'Sign a JWT',
    'sign-certificate': 'Issue an X.509 certificate',
    'sign-ssh-certificate': 'Issue an SSH certificate',
    'sign-dsse': 'Sign a DSSE envelope',
    mac: 'Compute a MAC',
    'policy.activate': 'Change the policy',
  } satisfies Record<TypedOperation | '*' | 'mac' | 'policy.activate', string>),
);

/** Creates an element. Strings become text nodes, with invisible characters escaped. */
export function node(tag: string, className: string, ...children: readonly Child[]): HTMLElement {
  const element = document.createElement(tag);
  element.className = className;
  const visible = (text: string): string =>
    text.replace(HIDDEN, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);
  element.append(...children.map((child) => (typeof child === 'string' ? visible(child) : child)));
  return element;
}

/** Lets a long name wrap after its slashes. */
export function identity(name: string): HTMLElement {
  const parts = name.split(/(?<=\/)(?!\/)/).flatMap((part) => [part, document.createElement('wbr')]);
  return node('code', '', ...parts);
}

/** Keeps the line breaks of a description or a reason. The lines share one box, so none can pose as other text. */
export function prose(text: string): HTMLElement {
  const all = text.replace(/(\r?\n)+$/, '').split(/\r?\n/);
  const last = all.splice(MAX_PROSE_LINES - 1);
  if (last.length > 0) all.push(last.join('\n'));
  const parts = all.flatMap((line, i) => (i === 0 ? [line] : [document.createTextNode('\n'), line]));
  return node('span', all.length > 1 ? 'prose several' : 'prose', ...parts);
}

/** Each value has its own cell, so wrapped text cannot pose as another field. */
export function fields(rows: readonly (Row | false)[], className = 'fields'): HTMLElement {
  const row = ([name, value]: Row): HTMLElement =>
    node('div', '', node('dt', '', name), node('dd', '', typeof value === 'string' ? prose(value) : value));
  return node('dl', className, ...rows.filter((one) => one !== false).map(row));
}

export function capitalised(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

export function titleOf({ operation, key }: Pick<SignedRequest, 'operation' | 'key'>, version = 0): string {
  const method = /^Admin\.(.+)/
    .exec(operation)?.[1]
    ?.replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  const action = method ?? ACTIONS.get(operation) ?? capitalised(operation.replaceAll('-', ' '));
  if (key === '') return action;
  const name = version > 0 ? `${key}, version ${version}` : key;
  return `${action}${method !== undefined ? ':' : operation === '*' ? ' for' : ' with'} ${name}`;
}

export function localTime(time: string): string {
  return new Date(time).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'long' });
}

/**
 * @param why the requester's reason, as the broker reports it beside the document
 * @param attachment has been checked against the document's digest
 */
export function requesterPart(request: SignedRequest, why = '', attachment?: Uint8Array): Child[] {
  const { requester, onBehalfOf, context, operation } = request;
  const signedReason = policyChangeIn(request, attachment)?.reason ?? '';
  // See `approvedContext` in broker/approvals/request/approval-request.ts.
  const [artefact = '', encryption] = context?.['artefact']?.split('\nencryption context: ') ?? [];
  const claims = Object.entries({ reason: signedReason, ...context, artefact })
    .filter(([, text]) => text !== '')
    .sort(([a], [b]) => Number(b === 'reason') - Number(a === 'reason'))
    .map(([name, text]): Row => [capitalised(name), text]);
  if (why !== '' && signedReason === '') claims.push(['Reason, not signed', why]);
  const who = fields([
    ['Requester', identity(requester)],
    onBehalfOf !== undefined && ['Acting for', identity(onBehalfOf.subject)],
    ...(onBehalfOf?.priorActors ?? []).map((actor): Row => ['Via', identity(actor)]),
    encryption !== undefined && ['Encryption context', encryption],
  ]);
  if (claims.length === 0) {
    return [who, node('p', 'small', 'The request has no context, such as a reason or a ticket.')];
  }
  const claim = node(
    'div',
    'claim',
    node('p', '', 'The requester’s own claim, not verified'),
    fields(claims),
  );
  return operation === POLICY_CHANGE ? [claim, who] : [who, claim];
}

function policyChangeIn(
  { operation, content }: Pick<SignedRequest, 'operation'> & Partial<Pick<SignedRequest, 'content'>>,
  attachment?: Uint8Array,
): PolicyRequestText | undefined {
  if (operation !== POLICY_CHANGE) return undefined;
  return readPolicyRequest(content?.kind === 'shown' ? content.text : new TextDecoder().decode(attachment));
}

/** Shows all but the reason, which `requesterPart` shows. */
function policyChangePart({ alerts, gains, notes, edit }: PolicyRequestText): Child[] {
  const unfolded = Math.max(UNFOLDED_ITEMS, gains.findLastIndex(({ isDangerous }) => isDangerous) + 1);
  const noteItems = notes.map((note) => node('li', '', capitalised(note)));
  const changed = folded('The two policies’ hashes, and the changed lines', lines(edit.join('\n')));
  changed.toggleAttribute('open', gains.length === 0 && edit.length <= UNFOLDED_ITEMS);
  return [
    ...alerts.map((alert) => node('p', 'alert', capitalised(alert))),
    ...(gains.length > 0 ? [node('p', 'small', 'Who gains what, most dangerous first')] : []),
    ...listOf('gains', gains.map(gainItem), unfolded),
    ...listOf('notes', noteItems, UNFOLDED_ITEMS),
    changed,
  ];
}

function gainItem({ rank, isDangerous, text }: RequestedGain): HTMLElement {
  const mark = node('strong', '', isDangerous ? `Danger: ${rank}` : capitalised(rank));
  return node('li', isDangerous ? 'dangerous' : '', mark, node('span', 'sentence', text));
}

/** @param noun is also the class of the list */
function listOf(noun: string, items: readonly HTMLElement[], unfolded: number): HTMLElement[] {
  if (items.length === 0) return [];
  if (items.length <= unfolded + 1) return [node('ul', noun, ...items)];
  const rest = node('ul', noun, ...items.slice(unfolded));
  return [
    node('ul', noun, ...items.slice(0, unfolded)),
    folded(`${items.length - unfolded} more ${noun}`, rest),
  ];
}

function folded(summary: string, content: Node): HTMLElement {
  return node('details', '', node('summary', '', summary), content);
}

/** Returns the file count or the warning that must be on a phone's first screen, however many claims follow. */
export function scopePart({ content, uses }: SignedRequest): Child[] {
  if (content.kind === 'any') {
    const limit = uses === 1 ? 'one request' : `up to ${uses} requests`;
    return [node('p', 'alert', `Content not shown: you approve ${limit} that the rule allows.`)];
  }
  if (content.kind === 'not-shown')
    return [
      node('p', 'alert', `Content not shown: the requester sent only a digest of ${content.bytes} bytes.`),
    ];
  if (content.kind !== 'manifest') return [];
  const count = content.files === 1 ? 'One file, signed once' : `${content.files} files, each signed once`;
  return [node('p', '', node('strong', '', count))];
}

/** `bareDigest` is hex that the caller has checked against the signed hash, or empty. */
export function contentPart(request: SignedRequest, bareDigest: string): Child[] {
  const { content } = request;
  if (content.kind === 'any' || content.kind === 'manifest') return [];
  const digest = fields([['SHA-256', hex(content.sha256)]]);
  const change = policyChangeIn(request);
  if (change !== undefined) return [...policyChangePart(change), digest];
  if (content.kind === 'shown') return [node('p', 'small', `Type: ${content.type}`), typed(content), digest];
  if (content.kind === 'message')
    return [node('p', 'small', `Text of ${content.bytes} bytes`), lines(content.text), digest];
  if (content.kind === 'attached') return [digest];
  if (bareDigest === '') return [node('p', 'small', 'The digest itself is not available.')];
  return [fields([[`SHA-${content.bytes * 8}`, node('code', 'digest', bareDigest)]])];
}

/** Renders fetched content, after the caller has checked it against the document's digest. */
export function attachmentPart(bytes: Uint8Array, operation: string): Child[] {
  const change = policyChangeIn({ operation }, bytes);
  if (change !== undefined) return policyChangePart(change);
  const decoder = (): TextDecoder => new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
  const partial = (what: string, limit: number): Child =>
    bytes.length > limit
      ? node(
          'p',
          'alert',
          `Only the first ${limit} bytes of this ${what} are shown. Save it and read all of it.`,
        )
      : '';
  try {
    decoder().decode(bytes);
  } catch {
    const start = toHex(bytes.subarray(0, SHOWN_BINARY_BYTES)).replace(/.{32}(?=.)/g, '$&\n');
    return [node('p', 'small', 'Binary content, in hex'), partial('file', SHOWN_BINARY_BYTES), lines(start)];
  }
  // Stream mode omits a character that the cut splits.
  const text = decoder().decode(bytes.subarray(0, SHOWN_TEXT_BYTES), { stream: true });
  // Only for typed signing does the broker write the JSON. A message that looks like JSON stays as it is.
  if (operation.startsWith('sign-') && bytes.length <= SHOWN_TEXT_BYTES) {
    return [typed({ type: operation, text })];
  }
  return [partial('text', SHOWN_TEXT_BYTES), lines(text), partial('text', SHOWN_TEXT_BYTES)];
}

export function hex(base64url: string): HTMLElement {
  return node('code', 'digest', toHex(fromBase64(base64url)));
}

/** Only a real line gets a number, so a wrapped line cannot pose as a new one. */
function lines(text: string): HTMLElement {
  const list = node('ol', 'lines');
  for (const line of text.split('\n')) list.append(node('li', '', node('span', 'line-text', line)));
  return list;
}

function typed({ type, text }: { readonly type: string; readonly text: string }): Child {
  const value = parseJson(text);
  // A different length means that parsing lost something, such as a duplicate member.
  const isLossless = typeof value === 'object' && JSON.stringify(value).length === text.length;
  if (!isLossless) return lines(text);
  // The broker writes a wrapped key's digest in base64url. Other types hold the requester's text, which stays as it is.
  const inHex = (name: string, item: string): string =>
    name === 'blobSha256' ? toHex(fromBase64(item)) : item;
  return node('div', 'typed', jsonValue(type === 'key' ? JSON.parse(text, inHex) : value, 0));
}

function jsonValue(value: unknown, depth: number): Child {
  if (typeof value === 'string' && value.includes('\n')) return lines(value);
  // A string keeps its quotes if it could be mistaken for another value, such as a number.
  if (typeof value === 'string' && value !== '' && value === value.trim() && parseJson(value) === undefined)
    return identity(value);
  if (typeof value !== 'object' || value === null || Object.keys(value).length === 0 || depth > MAX_DEPTH)
    return node('code', '', JSON.stringify(value));
  if (Array.isArray(value))
    return node('ul', '', ...value.map((item) => node('li', '', jsonValue(item, depth + 1))));
  const member = ([name, item]: [string, unknown]): Row =>
    depth === 0 && name === 'lifetime' && typeof item === 'number'
      ? [name, duration(item)]
      : [name, jsonValue(item, depth + 1)];
  // The document sorts members by name. An approver needs the subject first, and empty members last.
  const rank = ([name, item]: [string, unknown]): number =>
    ['[]', '{}', '""'].includes(JSON.stringify(item)) ? 2 : LEADING_MEMBERS.includes(name) ? 0 : 1;
  return fields(
    Object.entries(value)
      .sort((a, b) => rank(a) - rank(b))
      .map(member),
    depth === 0 ? 'fields' : 'members',
  );
}

export function duration(seconds: number): string {
  const units = [
    ['day', 86_400],
    ['hour', 3600],
    ['minute', 60],
  ] as const;
  const [unit, size] = units.find(([, length]) => seconds % length === 0) ?? ['second', 1];
  return (seconds / size).toLocaleString('en', { style: 'unit', unit, unitDisplay: 'long' });
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
