/** Renders an approval request in the browser, using only the document that the passkey signs. */

import type { TypedOperation } from '../../../../policy/operations.ts';
import type { SignedRequest } from '../../../proto/page-calls.ts';
import { fromBase64, toHex } from './wire.ts';

type Child = Node | string;
export type Row = readonly [name: string, value: Child];

/** Must equal `HIDDEN` in policy/names/display-text.ts. A test compares them. */
const HIDDEN = /(?! )[\p{C}\p{Default_Ignorable_Code_Point}\p{Z}\p{White_Space}\u{2800}\u{1d159}]/gu;
const SHOWN_TEXT_BYTES = 64 * 1024;
const SHOWN_BINARY_BYTES = 256;
/** Deeper values are shown as JSON, because each level narrows the column. */
const MAX_DEPTH = 3;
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

/** Each value has its own cell, so wrapped text cannot pose as another field. */
export function fields(rows: readonly (Row | false)[], className = 'fields'): HTMLElement {
  const row = ([name, value]: Row): HTMLElement =>
    node('div', '', node('dt', '', name), node('dd', '', value));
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

export function requesterPart({ requester, onBehalfOf, context }: SignedRequest): Child[] {
  // See `approvedContext` in broker/approvals/request/approval-request.ts.
  const [artefact = '', encryption] = context?.['artefact']?.split('\nencryption context: ') ?? [];
  const claims = Object.entries({ ...context, artefact })
    .filter(([, text]) => text !== '')
    .sort(([a], [b]) => Number(b === 'reason') - Number(a === 'reason'))
    .map(([name, text]): Row => [capitalised(name), text]);
  return [
    fields([
      ['Requester', identity(requester)],
      onBehalfOf !== undefined && ['Acting for', identity(onBehalfOf.subject)],
      ...(onBehalfOf?.priorActors ?? []).map((actor): Row => ['Via', identity(actor)]),
      encryption !== undefined && ['Encryption context', encryption],
    ]),
    claims.length === 0
      ? node('p', 'small', 'The request has no context, such as a reason or a ticket.')
      : node('div', 'claim', node('p', '', 'The requester’s own claim, not verified'), fields(claims)),
  ];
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
export function contentPart({ content }: SignedRequest, bareDigest: string): Child[] {
  if (content.kind === 'any' || content.kind === 'manifest') return [];
  const digest = fields([['SHA-256', hex(content.sha256)]]);
  if (content.kind === 'shown') return [node('p', 'small', `Type: ${content.type}`), typed(content), digest];
  if (content.kind === 'message')
    return [node('p', 'small', `Text of ${content.bytes} bytes`), lines(content.text), digest];
  if (content.kind === 'attached') return [digest];
  if (bareDigest === '') return [node('p', 'small', 'The digest itself is not available.')];
  return [fields([[`SHA-${content.bytes * 8}`, node('code', 'digest', bareDigest)]])];
}

/** Renders fetched content, after the caller has checked it against the document's digest. */
export function attachmentPart(bytes: Uint8Array, operation: string): Child[] {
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
