/** Puts each member of the signed document into words, in the browser. */

import type { SignedRequest, SignedSeats } from '../../../proto/page-calls.ts';
import { duration, fields, hex, identity, localTime, node, type Row } from './request.ts';

type Rows = (request: SignedRequest, reportedVersion: number) => readonly (Row | false)[];
type Presentation = { readonly term: Rows } | { readonly technical: Rows } | { readonly shownWith: string };

/** In reading order. A member of the document without an entry does not compile. */
const MEMBERS: Readonly<Record<keyof SignedRequest, Presentation>> = {
  requester: { shownWith: 'requesterPart' },
  onBehalfOf: { shownWith: 'requesterPart' },
  context: { shownWith: 'requesterPart' },
  bound: { shownWith: 'boundPart' },
  operation: { term: (request) => [['Operation', operationText(request)]] },
  algorithm: { shownWith: 'operationText' },
  key: { term: (request, reported) => [request.key !== '' && ['Key', keyText(request, reported)]] },
  version: { shownWith: 'keyText' },
  rule: { term: ({ rule }) => [['Rule', rule]] },
  all: { term: ({ all }) => [all !== undefined && ['Needs', seatsText(all)]] },
  any: { term: ({ any }) => [any !== undefined && ['Needs one of these', branchList(any)]] },
  waitSeconds: { term: waitRows },
  uses: { term: ({ uses }) => [['Uses', uses === 1 ? 'Once' : `Up to ${uses}`]] },
  notBefore: { term: ({ notBefore }) => [['Valid from', localTime(notBefore)]] },
  notAfter: { term: ({ notAfter }) => [['Valid until', localTime(notAfter)]] },
  origin: { term: ({ origin }) => [['Broker', identity(origin)]] },
  // `scopePart` and `contentPart` show the rest of the content.
  content: {
    technical: ({ content }) => [content.kind === 'manifest' && ['SHA-256 of the list', hex(content.sha256)]],
  },
  authority: { technical: ({ authority }) => [['Rule and key digest', hex(authority)]] },
  nonce: { technical: ({ nonce }) => [['Nonce', hex(nonce)]] },
  v: { technical: ({ v }) => [['Format version', String(v)]] },
};

/** Returns the terms, and the technical members. */
export function termsParts(request: SignedRequest, reportedVersion = 0): readonly [HTMLElement, HTMLElement] {
  const terms: (Row | false)[] = [];
  const technical: (Row | false)[] = [];
  for (const member of Object.values(MEMBERS)) {
    if ('term' in member) terms.push(...member.term(request, reportedVersion));
    if ('technical' in member) technical.push(...member.technical(request, reportedVersion));
  }
  // A tab that stays open through an upgrade can get a newer document. Nobody may sign a member unseen.
  for (const [name, value] of Object.entries(request)) {
    if (!Object.hasOwn(MEMBERS, name)) terms.push([name, JSON.stringify(value)]);
  }
  return [fields(terms), fields(technical)];
}

function operationText({ operation, algorithm }: SignedRequest): string {
  const what = operation === '*' ? 'Any that the rule allows' : operation;
  return algorithm === '' || algorithm === '*' ? what : `${what}, ${algorithm}`;
}

function keyText({ operation, key, version }: SignedRequest, reportedVersion: number): string {
  if (version > 0) return `${key}, version ${version}`;
  // An Admin request names its version, if any, in its content.
  if (operation.startsWith('Admin.')) return key;
  if (reportedVersion > 0) return `${key}, version ${reportedVersion} (reported by the broker)`;
  return `${key}, the version active at use`;
}

function seatsText(parts: SignedSeats): string {
  const texts = parts.map(({ approvals, groups }) => {
    const count = approvals === 1 ? '1 approval' : `${approvals} approvals`;
    return `${count} of ${groups.join(' or ')}`;
  });
  return texts.join(' and ') + (parts.length > 1 ? ', by different people' : '');
}

function branchList(branches: readonly SignedSeats[]): HTMLElement {
  return node('ul', 'branches', ...branches.map((parts) => node('li', '', seatsText(parts))));
}

function waitRows({ waitSeconds, notAfter }: SignedRequest): Row[] {
  if (waitSeconds === undefined) return [];
  const lastVote = new Date(Date.parse(notAfter) - waitSeconds * 1000).toISOString();
  return [
    [
      'Waiting period',
      `${duration(waitSeconds)} after the quorum is met. Any approver can still reject in that time.`,
    ],
    ['Approve before', localTime(lastVote)],
  ];
}
