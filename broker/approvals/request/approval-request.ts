/** Defines, parses, hashes and renders the approval request: the document that approvers sign. */

import { isUtf8 } from 'node:buffer';
import { createHash, hash } from 'node:crypto';
import { quoteLines, wrapForTerminal } from '../../../policy/names/display-text.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import { parseInstant } from '../../../policy/names/instant.ts';
import { contextEntries, contextOf, type RequestContext } from '../../../policy/names/request-context.ts';
import type { Branch, Seats } from '../../../policy/quorum.ts';
import { describeBranches, describeSeats } from '../../../policy/rule/describe-quorum.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import { isRecord } from '../../base/unknown.ts';
import { inlineContent, SHOWN_TEXT_BYTES } from './inline-content.ts';
import type { Manifest } from './manifest.ts';

/**
 * An approval request, serialised as canonical JSON (RFC 8785). Every approver reviews and signs it. The broker
 * rebuilds it from the actual request at the time of use, so an approval cannot be used for anything else. The API and
 * the audit log call it `act`.
 */
export interface ApprovalRequest {
  readonly v: 1;
  /** Origin of the broker's audit log. It prevents reuse of an approval in another deployment. */
  readonly origin: string;
  /** The requester's SPIFFE ID. */
  readonly requester: string;
  /** With delegation, the subject's SPIFFE ID and the prior actors, latest first. */
  readonly onBehalfOf?: { readonly subject: string; readonly priorActors: readonly string[] };
  /** The requester's own, unverified description of the use. Absent if it gave none. */
  readonly context?: RequestContext;
  /** The verified claims that every use must have, by name. Present only if the rule sets `bind`. */
  readonly bound?: Readonly<Record<string, string>>;
  /** For example `sign`, `Admin.CreateKey` or `policy.activate`. */
  readonly operation: string;
  /** The key name, or empty if the operation has no key. */
  readonly key: string;
  /** The pinned key version, or 0 for the version that is active at use. */
  readonly version: number;
  readonly algorithm: string;
  readonly content: ApprovalContent;
  /** Id of the deciding rule. */
  readonly rule: string;
  /** The sorted parts of the rule's quorum. Present only if it has `all`. */
  readonly all?: readonly Seats[];
  /** The sorted branches of the rule's quorum. Present only if it has `any`, and never together with `all`. */
  readonly any?: readonly Branch[];
  /** The quorum's waiting period. Present only if it has `wait`. */
  readonly waitSeconds?: number;
  /** SHA-256 (base64url) of the rule's policy inputs (`PolicySet.authorityOf`) and the key's catalog entry. */
  readonly authority: string;
  /** RFC 3339, UTC, seconds. */
  readonly notBefore: string;
  readonly notAfter: string;
  readonly uses: number;
  /** 128 random bits in base64url, so that a later identical request yields a different document. */
  readonly nonce: string;
}

/** A caller's own context has no line breaks, so it cannot imitate this. */
const ENCRYPTION_MARK = '\nencryption context: ';

/** Appends the encryption context to `artefact`, because the signed document has no member for it. */
export function approvedContext(
  context: RequestContext | undefined,
  encryption: object | undefined,
): RequestContext | undefined {
  if (encryption === undefined) return context;
  return { ...context, artefact: `${context?.artefact ?? ''}${ENCRYPTION_MARK}${canonicalize(encryption)}` };
}

export type RequesterChain = Pick<ApprovalRequest, 'requester' | 'onBehalfOf'>;

export function describeRequester({ requester, onBehalfOf }: RequesterChain): string {
  return onBehalfOf === undefined ? requester : `${requester} for ${onBehalfOf.subject}`;
}

export type ApprovalContent =
  /** A change to a key, the policy or a cluster, in at most 16 KiB of JSON. In stored documents, also typed signing. */
  | { readonly kind: 'shown'; readonly type: string; readonly text: string; readonly sha256: string }
  /** A text message. Only stored documents have this kind. */
  | { readonly kind: 'message'; readonly text: string; readonly sha256: string; readonly bytes: number }
  /** The content of a key use, or a long change. Approvers fetch it separately, so it stays out of the audit log. */
  | { readonly kind: 'attached'; readonly sha256: string; readonly bytes: number }
  /** A checksum list, which approvers fetch like attached content. Each listed file can be signed once. */
  | Manifest['content']
  /** A bare digest. Allowed only if the rule sets `blind: true`. */
  | { readonly kind: 'not-shown'; readonly sha256: string; readonly bytes: number }
  /** A standing grant, which covers every request that the rule allows. */
  | { readonly kind: 'any' };

/** True if the document has only the content's digest, and approvers must fetch the content to vote. */
export function hasAttachment(
  content: ApprovalContent,
): content is Extract<ApprovalContent, { kind: 'attached' | 'manifest' }> {
  return content.kind === 'attached' || content.kind === 'manifest';
}

/** Domain separator for passkeys. SSHSIG and JWS sign the document under their own namespace and type. */
export const APPROVAL_DOMAIN = 'lastmile-act-v1\0';
const CONTENT_DOMAIN = 'lastmile-content-v1\0';
/** Operation and algorithm of a standing grant. */
export const ANY = '*';
export const SSHSIG_NAMESPACE = 'lastmile-approval@v1';
export const JWS_TYPE = 'lastmile-approval+jws';

/** A vote's signature, as submitted and as stored in the audit log for offline verification. */
export type VoteSignature =
  /** An armored SSH signature over the canonical document (PROTOCOL.sshsig). */
  | { readonly method: 'sshsig'; readonly signature: string }
  /** A compact JWS whose payload is the document, attached or detached (RFC 7797). */
  | { readonly method: 'jws'; readonly signature: string }
  /** An AuthenticatorAssertionResponse with base64url members. The challenge is `approvalDigest` of the document. */
  | {
      readonly method: 'webauthn';
      readonly credentialId: string;
      readonly authenticatorData: string;
      readonly clientDataJson: string;
      readonly signature: string;
    };

export type ApprovalState = 'open' | 'approved' | 'rejected' | 'withdrawn' | 'expired' | 'used';

/** A closing reason. Rows and `--json` have it, so its text must not change: `reasonText` rewords it for people. */
export const BY_THE_REQUESTER = 'by who asked';
export const reasonText = (reason: string): string =>
  reason === BY_THE_REQUESTER ? 'by the requester' : reason;

/** Maximum JSON size of inline content. */
export const MAX_SHOWN_BYTES = 16 * 1024;
export const MAX_ATTACHMENT_BYTES = 1024 * 1024;
export const MAX_DOCUMENT_BYTES = 24 * 1024;

export class ActError extends Error {
  override readonly name = 'ActError';
}

/** Returns the canonical document: the exact bytes that SSHSIG and JWS sign. */
export function approvalDocument(act: ApprovalRequest): string {
  return canonicalize(act);
}

/** Returns the domain-separated SHA-256 of the document, which passkeys sign as their challenge. */
export function approvalDigest(document: string): Buffer {
  return createHash('sha256').update(APPROVAL_DOMAIN).update(document).digest();
}

/** Returns the approval's id: the first 128 bits of its digest, in hex. It can be recomputed from the document. */
export function approvalId(document: string): string {
  return approvalDigest(document).subarray(0, 16).toString('hex');
}

/**
 * Returns the proof that an approver has the `attached` content. A vote on such content must include it. The proof is
 * the SHA-256 (base64url) of the domain separator, the approval id, a zero byte and the content.
 */
export function contentProof(id: string, content: Uint8Array): string {
  return createHash('sha256').update(`${CONTENT_DOMAIN}${id}\0`).update(content).digest('base64url');
}

/** Formats Unix milliseconds as `2026-11-21T08:00:00Z`, truncating the fraction. */
export function approvalTimestamp(ms: number): string {
  return `${new Date(Math.floor(ms / 1000) * 1000).toISOString().slice(0, 19)}Z`;
}

const MEMBERS = [
  'algorithm',
  'authority',
  'content',
  'key',
  'nonce',
  'notAfter',
  'notBefore',
  'operation',
  'origin',
  'requester',
  'rule',
  'uses',
  'v',
  'version',
];
const CONTENT_MEMBERS: Readonly<Record<ApprovalContent['kind'], string>> = {
  shown: 'kind,sha256,text,type',
  message: 'bytes,kind,sha256,text',
  attached: 'bytes,kind,sha256',
  manifest: 'bytes,files,kind,sha256',
  'not-shown': 'bytes,kind,sha256',
  any: 'kind',
};
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/;
const SHA256 = /^[A-Za-z0-9_-]{43}$/;

/**
 * Accepts only canonical documents with exactly this version's members: approvers would sign an unknown member without
 * seeing it. @throws ActError
 */
export function parseApprovalRequest(document: string): ApprovalRequest {
  if (Buffer.byteLength(document) > MAX_DOCUMENT_BYTES)
    throw new ActError('is too long for an approval request');
  let value: unknown;
  try {
    value = JSON.parse(document);
    if (canonicalize(value) !== document) throw new ActError('is not in canonical form');
  } catch (cause) {
    if (cause instanceof ActError) throw cause;
    throw new ActError('is not JSON', { cause });
  }
  if (!isAct(value)) throw new ActError('is not a version 1 approval request');
  return value;
}

/** Like `parseApprovalRequest`, for a value that is already parsed. @throws ActError */
export function asApprovalRequest(value: unknown): ApprovalRequest {
  if (!isAct(value)) throw new ActError('is not a version 1 approval request');
  return value;
}

function isAct(value: unknown): value is ApprovalRequest {
  if (!isRecord(value)) return false;
  const { onBehalfOf, context, bound, all, any, waitSeconds, ...always } = value;
  if (Object.keys(always).sort().join() !== MEMBERS.join()) return false;
  if (!isAbsentOr(onBehalfOf, isDelegation)) return false;
  if (!isAbsentOr(context, isContext)) return false;
  if (!isAbsentOr(bound, isBound)) return false;
  if (!isSignedQuorum(all, any, waitSeconds)) return false;
  const texts = ['origin', 'requester', 'operation', 'key', 'algorithm', 'rule', 'authority', 'nonce'];
  if (value['v'] !== 1) return false;
  if (!texts.every((name) => typeof value[name] === 'string')) return false;
  if (!isTimestamp(value['notBefore'])) return false;
  if (!isTimestamp(value['notAfter'])) return false;
  if (!isNonNegativeInteger(value['version'])) return false;
  if (!isNonNegativeInteger(value['uses']) || value['uses'] < 1) return false;
  return isContent(value['content']);
}

function isSignedQuorum(all: unknown, any: unknown, waitSeconds: unknown): boolean {
  if (!isAbsentOr(all, isBranch)) return false;
  if (!isAbsentOr(any, (branches) => isListOf(branches, isBranch))) return false;
  if (all !== undefined && any !== undefined) return false;
  return isAbsentOr(waitSeconds, (seconds) => isNonNegativeInteger(seconds) && seconds > 0);
}

function isAbsentOr(value: unknown, isValid: (value: unknown) => boolean): boolean {
  return value === undefined || isValid(value);
}

/** Rejects an empty list. */
function isListOf(value: unknown, isItem: (item: unknown) => boolean): boolean {
  return Array.isArray(value) && value.length > 0 && value.every(isItem);
}

function isBranch(value: unknown): boolean {
  return isListOf(value, isSeats);
}

function isSeats(value: unknown): boolean {
  if (!isRecord(value) || Object.keys(value).length !== 2) return false;
  const { approvals, groups } = value;
  if (!isNonNegativeInteger(approvals) || approvals < 1) return false;
  return isListOf(groups, (name) => typeof name === 'string');
}

/** Accepts only known, non-empty fields, because approvers would not see any other. */
function isContext(value: unknown): boolean {
  const fields = contextEntries(contextOf(value)).length;
  return fields > 0 && fields === Object.keys(value as object).length;
}

function isBound(value: unknown): boolean {
  const values = isRecord(value) ? Object.values(value) : [];
  return values.length > 0 && values.every((one) => typeof one === 'string');
}

function isDelegation(value: unknown): boolean {
  if (!isRecord(value) || Object.keys(value).length !== 2) return false;
  const { subject, priorActors } = value;
  return Array.isArray(priorActors) && [subject, ...priorActors].every((name) => typeof name === 'string');
}

function isContent(value: unknown): value is ApprovalContent {
  if (!isRecord(value) || typeof value['kind'] !== 'string') return false;
  const kind = value['kind'];
  if (!Object.hasOwn(CONTENT_MEMBERS, kind)) return false;
  if (Object.keys(value).sort().join() !== CONTENT_MEMBERS[kind as ApprovalContent['kind']]) return false;
  if (kind === 'any') return true;
  const { sha256: digest, bytes, text, type } = value;
  if (typeof digest !== 'string' || !SHA256.test(digest)) return false;
  if (bytes !== undefined && !isNonNegativeInteger(bytes)) return false;
  if (kind === 'manifest' && !isNonNegativeInteger(value['files'])) return false;
  if (type !== undefined && typeof type !== 'string') return false;
  if (text === undefined) return true;
  if (typeof text !== 'string') return false;
  // The digest must match the text. Otherwise a crafted request could show one thing and authorise another.
  if (hash('sha256', Buffer.from(text), 'base64url') !== digest) return false;
  return bytes === undefined || bytes === Buffer.byteLength(text);
}

function isNonNegativeInteger(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function isTimestamp(value: unknown): value is string {
  return typeof value === 'string' && TIME.test(value) && parseInstant(value) !== undefined;
}

/** Returns the reason why this content cannot be put to approvers, or undefined if it can. */
export function contentProblem(
  content: ApprovalContent,
  attachment: Uint8Array | undefined,
): string | undefined {
  if ('sha256' in content && !SHA256.test(content.sha256)) return 'its content has no digest';
  if (!isContent(content)) return 'its content does not match its digest';
  switch (content.kind) {
    case 'any':
    case 'not-shown':
      return undefined;
    case 'shown':
    case 'message':
      return Buffer.byteLength(JSON.stringify(content)) > MAX_SHOWN_BYTES
        ? 'its content is too long to show in the approval request'
        : undefined;
    case 'attached':
    case 'manifest':
      if (attachment === undefined) return 'its content is not attached';
      if (attachment.length > MAX_ATTACHMENT_BYTES) return 'its content is over 1 MiB';
      return attachment.length === content.bytes && hash('sha256', attachment, 'base64url') === content.sha256
        ? undefined
        : 'its attachment does not match its digest';
    default:
      return content satisfies never;
  }
}

const NAME_COLUMNS = 12;

const hex = (base64url: string): string => Buffer.from(base64url, 'base64url').toString('hex');

function claimRows(label: string, heading: string, claims: readonly [string, string][]): [string, string][] {
  if (claims.length === 0) return [];
  return [
    [label, heading],
    ...claims.map(([name, value]): [string, string] => ['  claim', `${name} = ${value}`]),
  ];
}

function quorumRows({ all, any, waitSeconds }: ApprovalRequest): [string, string][] {
  const rows: [string, string][] = [];
  if (all !== undefined) rows.push(['needs', describeSeats(all)]);
  if (any !== undefined) rows.push(['needs', describeBranches(any)]);
  if (waitSeconds !== undefined) {
    rows.push([
      'then waits',
      `${formatDuration(waitSeconds * 1000)}, in which any approver can still reject`,
    ]);
  }
  return rows;
}

/** Without a pinned version, the document has the version only inside its `authority` digest. */
function versionText(pinned: number, reported: number): string {
  if (pinned > 0) return `version ${pinned}`;
  if (reported > 0) return `version ${reported} (reported by the broker)`;
  return 'the version active at use';
}

/** The document holds only the SHA-256 of a bare digest, which matches no file. @throws ActError */
function bareDigestRow(signed: string, digest: string): [string, string] {
  if (digest === '') return ['digest', 'unknown: the broker that opened this request did not record it'];
  const bytes = Buffer.from(digest, 'hex');
  if (bytes.toString('hex') !== digest || hash('sha256', bytes, 'base64url') !== signed)
    throw new ActError('does not match the digest that the broker sent with it');
  return [`sha-${bytes.length * 8}`, digest];
}

/**
 * Renders every field of the document, and the unsigned facts that the broker reports with it. Lines end in `\n`, and
 * control characters are escaped. The caller has checked `attachment` against the document.
 * @param restOfContent replaces the content's text, if the caller has printed the other part
 * @throws ActError if `digest` does not match the document
 */
export function renderApprovalRequest(
  act: ApprovalRequest,
  {
    claims = {},
    digest = '',
    keyVersion = 0,
  }: {
    readonly claims?: ApprovalRequest['bound'] | undefined;
    readonly digest?: string | undefined;
    readonly keyVersion?: number;
  } = {},
  attachment?: Uint8Array,
  restOfContent?: string,
): string {
  const { onBehalfOf, bound = {} } = act;
  const unbound = Object.entries(claims).filter(([name, value]) => !isBoundClaim(bound, name, value));
  const rows: (readonly [string, string])[] = [
    ['approval', approvalId(approvalDocument(act))],
    ['who asks', act.requester],
    ...(onBehalfOf === undefined ? [] : [['acting for', onBehalfOf.subject] as const]),
    ...(onBehalfOf?.priorActors ?? []).map((actor) => ['via', actor] as const),
    ['for', act.operation === ANY ? 'everything that the rule allows' : act.operation],
    ...(act.key === '' ? [] : [['with key', `${act.key}, ${versionText(act.version, keyVersion)}`] as const]),
    ...(act.algorithm === '' || act.algorithm === ANY ? [] : [['algorithm', act.algorithm] as const]),
    ['by rule', act.rule],
    ...quorumRows(act),
    ['how often', act.uses === 1 ? 'once' : `up to ${act.uses} times`],
    ['from', act.notBefore],
    ['until', act.notAfter],
    ['at broker', act.origin],
    ...claimRows(
      'bound to',
      'verified claims that you sign; every use must have them',
      Object.entries(bound),
    ),
    ...claimRows('verified', 'claims of the opening request; NOT BINDING on later uses', unbound.sort()),
  ];
  const [artefact, encryption] = act.context?.artefact?.split(ENCRYPTION_MARK) ?? [];
  if (encryption !== undefined) rows.push(['encryption', `only with the context ${encryption}`]);
  const claimed = contextOf({ ...act.context, artefact });
  if (claimed !== undefined) rows.push(['context', "the requester's own claim, NOT VERIFIED by the broker"]);
  for (const [field, text] of contextEntries(claimed)) rows.push([`  ${field}`, text]);
  const { rows: contentRows, lines: whole = [] } = contentPart(act, digest, attachment);
  const lines = restOfContent === undefined ? whole : quoteLines(restOfContent);
  rows.push(...contentRows);
  rows.push(['authority', hex(act.authority)], ['nonce', act.nonce]);
  const at = rows.findIndex(([name]) => name === 'sha-256') + 1;
  // Digests stay on one line, so that they can be searched for.
  const text = rows.map(
    ([name, value]) =>
      `${`${name}:`.padEnd(NAME_COLUMNS)}${name.startsWith('sha-') ? value : wrapForTerminal(value, NAME_COLUMNS).join(`\n${' '.repeat(NAME_COLUMNS)}`)}`,
  );
  if (lines.length > 0) text.splice(at, 0, lines.join('\n'));
  return `${text.join('\n')}\n`;
}

function contentPart(
  act: ApprovalRequest,
  digest: string,
  attachment: Uint8Array | undefined,
): { readonly rows: readonly (readonly [string, string])[]; readonly lines?: readonly string[] } {
  const inline = act.content.kind === 'attached' ? inlineContent(act.operation, attachment) : undefined;
  const content = inline ?? act.content;
  if (content.kind === 'any') {
    return { rows: [['content', 'ANY: a standing grant for whatever the rule allows']] };
  }
  const rows = (what: string) => [['content', what] as const, ['sha-256', hex(content.sha256)] as const];
  switch (content.kind) {
    case 'not-shown': {
      const what = `CONTENT NOT SHOWN: a bare digest of ${content.bytes} bytes`;
      return { rows: [['content', what], bareDigestRow(content.sha256, digest)] };
    }
    case 'attached':
      if (attachment === undefined) {
        return {
          rows: rows(`NOT AVAILABLE: ${content.bytes} bytes, kept for approvers until the request closes`),
        };
      }
      return { rows: rows(`attached, ${content.bytes} bytes`), lines: [renderContent(attachment)] };
    case 'manifest':
      return { rows: rows(`a list of ${content.files} files, each to be signed once`) };
    case 'message':
      return { rows: rows(`text of ${content.bytes} bytes`), lines: quoteLines(content.text) };
    case 'shown':
      return { rows: rows(content.type), lines: quoteLines(indented(content.text)) };
    default:
      return content satisfies never;
  }
}

/** Bytes of binary content to show: enough to identify the file type. */
const SHOWN_BYTES = 256;

/** Renders attached content for an approver, with the same escaping as inline content. */
export function renderContent(content: Uint8Array): string {
  const { length } = content;
  if (isUtf8(content)) {
    // Stream mode omits a character that the cut splits.
    const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(content.subarray(0, SHOWN_TEXT_BYTES), {
      stream: true,
    });
    if (length <= SHOWN_TEXT_BYTES) return quoteLines(text).join('\n');
    const part = `This is text of ${length} bytes, and only the first ${SHOWN_TEXT_BYTES} are shown. Save it, and read it whole.`;
    return [part, ...quoteLines(text), part].join('\n');
  }
  const bytes = Buffer.from(content.subarray(0, SHOWN_BYTES)).toString('hex');
  const more = length > SHOWN_BYTES ? `, of which these are the first ${SHOWN_BYTES}` : '';
  return [
    `This is no text, but ${length} bytes${more}. Save it, and open it with what reads such files.`,
    ...quoteLines(bytes.replace(/(.{64})(?=.)/g, '$1\n')),
  ].join('\n');
}

/** Pretty-prints typed content, which is single-line JSON. */
function indented(text: string): string {
  try {
    return JSON.stringify(JSON.parse(text), undefined, 2);
  } catch (error) {
    if (error instanceof SyntaxError) return text;
    throw error;
  }
}

function isBoundClaim(bound: NonNullable<ApprovalRequest['bound']>, name: string, value: string): boolean {
  return Object.entries(bound).some(([boundName, boundValue]) => {
    if (boundName === name) return true;
    if (boundValue !== value) return false;
    // Either name can have the form `ISSUER:CLAIM`.
    return boundName.endsWith(`:${name}`) || name.endsWith(`:${boundName}`);
  });
}
