/**
 * Compares an approval request with a use, field by field, in the broker and in offline verifiers. `PARTS` and
 * `CONTENTS` take their keys from `ApprovalRequest`, so a new member or content kind does not compile until it has a
 * comparison here.
 */

import { hash } from 'node:crypto';
import { isSameContext, type RequestContext, withoutTool } from '../../../policy/names/request-context.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';
import {
  type ApprovalContent,
  type ApprovalRequest,
  approvalDocument,
  approvalId,
} from './approval-request.ts';
import { factsInText } from './facts-for-approvers.ts';

/** A use, as described by a request or an audit entry. Undefined members are unknown. */
export interface UseReport {
  readonly approval: string | undefined;
  readonly origin: string | undefined;
  readonly requester: string | undefined;
  /** Unlike the other members, undefined means that there was no delegation. */
  readonly onBehalfOf?: { readonly subject?: unknown; readonly priorActors?: unknown } | undefined;
  /** Undefined means that the request had no context. */
  readonly context?: RequestContext | undefined;
  /** The requester's values of the claims that the rule binds. */
  readonly bound?: ApprovalRequest['bound'] | undefined;
  readonly operation: string | undefined;
  /** Empty if the operation has no key. */
  readonly key: string | undefined;
  /** The version that the request pins, or 0. */
  readonly version: number | undefined;
  readonly algorithm: string | undefined;
  readonly rule: string | undefined;
  readonly authority: string | undefined;
  /** The use number, from 1. */
  readonly number: number | undefined;
  /** When the use was reserved, in Unix milliseconds, and the clock uncertainty at that time. */
  readonly at: number | undefined;
  readonly uncertaintyMs: number;
  readonly content: ContentReport;
}

interface ContentReport {
  /** SHA-256 (base64url) of the content shown to approvers. */
  readonly shownSha256: string | undefined;
  /** The input to the key operation. Set only if it is the content itself, and not an object built from it. */
  readonly input?: DigestedContent | undefined;
  /** For a checksum list: the numbers of the lines that list the input. */
  readonly lines?: readonly number[] | undefined;
  /** For typed content: either all of its facts, or a subset of its members. */
  readonly typed?:
    | { readonly type: string; readonly facts?: object | undefined; readonly members?: object | undefined }
    | undefined;
}

/** `other` is a mismatch, and `untold` means that the report lacks the value. */
type Comparison = 'other' | 'untold' | undefined;

interface Uncovered {
  readonly part: keyof ApprovalRequest;
  readonly finding: 'other' | 'untold';
}

/** Returns the first field that differs, else the first unknown one, else undefined: the use is covered. */
export function findCoverageGap(act: ApprovalRequest, use: UseReport): Uncovered | undefined {
  let untold: Uncovered | undefined;
  for (const part of Object.keys(PARTS) as (keyof ApprovalRequest)[]) {
    const finding = PARTS[part](act, use);
    if (finding === 'other') return { part, finding };
    if (finding === 'untold') untold ??= { part, finding };
  }
  return untold;
}

/** True if `at + uncertaintyMs`, the latest possible true time, is within the validity period. */
export function isWithin(
  { notBefore, notAfter }: Pick<ApprovalRequest, 'notBefore' | 'notAfter'>,
  at: number,
  uncertaintyMs: number,
): boolean {
  return hasStarted({ notBefore }, at, uncertaintyMs) && isUnexpired({ notAfter }, at, uncertaintyMs);
}

/** True unless `at` is certainly before `notBefore`. */
function hasStarted(
  { notBefore }: Pick<ApprovalRequest, 'notBefore'>,
  at: number,
  uncertaintyMs: number,
): boolean {
  return at + uncertaintyMs >= Date.parse(notBefore);
}

/** True only if `at` is certainly before `notAfter`. */
function isUnexpired(
  { notAfter }: Pick<ApprovalRequest, 'notAfter'>,
  at: number,
  uncertaintyMs: number,
): boolean {
  return at + uncertaintyMs < Date.parse(notAfter);
}

const PARTS: {
  readonly [Part in keyof ApprovalRequest]-?: (act: ApprovalRequest, use: UseReport) => Comparison;
} = {
  v: ({ v }) => same(v, 1),
  origin: ({ origin }, use) => same(origin, use.origin),
  requester: ({ requester }, use) => same(requester, use.requester),
  onBehalfOf: (act, use) => same(chainOf(act), chainOf(use)),
  context: compareContext,
  bound: ({ bound }, use) => bound && same(canonicalize(bound), canonicalize(use.bound ?? {})),
  // For a standing grant, the rule restricts the operation, version and algorithm.
  operation: (act, use) => (isGrant(act) ? undefined : same(act.operation, use.operation)),
  key: ({ key }, use) => same(key, use.key),
  version: (act, use) => (isGrant(act) ? undefined : same(act.version, use.version)),
  algorithm: (act, use) => (isGrant(act) ? undefined : same(act.algorithm, use.algorithm)),
  content: ({ content }, use) => {
    const finding = compareContent(content, use.content);
    if (finding !== undefined) return finding;
    return content.kind === 'manifest' ? compareLine(use) : undefined;
  },
  rule: ({ rule }, use) => same(rule, use.rule),
  // The tally compares these three with the votes and the policy.
  all: () => undefined,
  any: () => undefined,
  waitSeconds: () => undefined,
  authority: ({ authority }, use) => same(authority, use.authority),
  notBefore: (act, { at, uncertaintyMs }) => {
    if (at === undefined) return 'untold';
    return hasStarted(act, at, uncertaintyMs) ? undefined : 'other';
  },
  notAfter: (act, { at, uncertaintyMs }) => {
    if (at === undefined) return 'untold';
    return isUnexpired(act, at, uncertaintyMs) ? undefined : 'other';
  },
  uses: ({ uses }, { number }) => {
    if (number === undefined) return 'untold';
    if (!Number.isSafeInteger(number)) return 'other';
    return number >= 1 && number <= uses ? undefined : 'other';
  },
  // The nonce distinguishes otherwise identical requests. A use reports it only through the approval id.
  nonce: (act, use) =>
    use.approval === undefined ? 'untold' : same(approvalId(approvalDocument(act)), use.approval),
};

type ContentOf<Kind extends ApprovalContent['kind']> = Extract<ApprovalContent, { readonly kind: Kind }>;
const CONTENTS: {
  readonly [Kind in ApprovalContent['kind']]: (content: ContentOf<Kind>, use: ContentReport) => Comparison;
} = {
  any: () => undefined,
  message: ({ sha256, bytes }, use) => contentAnd(sha256, use, compareInput('message', sha256, bytes, use)),
  attached: ({ sha256, bytes }, use) =>
    contentAnd(sha256, use, compareInput('message', sha256, bytes, use) ?? compareCertificate(sha256, use)),
  manifest: ({ sha256 }, use) => same(sha256, use.shownSha256),
  'not-shown': ({ sha256, bytes }, use) =>
    contentAnd(sha256, use, compareInput('digest', sha256, bytes, use)),
  shown: ({ type, text, sha256 }, use) =>
    contentAnd(sha256, use, compareTyped(type, text, use) ?? compareCertified(type, text, use)),
};

function compareContent(content: ApprovalContent, use: ContentReport): Comparison {
  // TypeScript cannot correlate `content.kind` with the parameter type of its comparison.
  const compare = CONTENTS[content.kind] as (content: ApprovalContent, use: ContentReport) => Comparison;
  return compare(content, use);
}

/** A bound grant that names no tool covers every tool. */
function compareContext(act: ApprovalRequest, use: UseReport): Comparison {
  const coversAnyTool = isGrant(act) && act.bound !== undefined && act.context?.tool === undefined;
  const used = coversAnyTool ? withoutTool(use.context) : use.context;
  return isSameContext(act.context, used) ? undefined : 'other';
}

/** Use N of a list's approval covers only the file on line N. */
function compareLine({ number, content: { lines } }: UseReport): Comparison {
  return number === undefined ? 'untold' : same(true, lines?.includes(number));
}

function chainOf({ onBehalfOf }: Pick<UseReport, 'onBehalfOf'>): string {
  return JSON.stringify([onBehalfOf?.subject, onBehalfOf?.priorActors]);
}

function isGrant({ content }: ApprovalRequest): boolean {
  return content.kind === 'any';
}

function same<T>(agreed: T, actual: T | undefined): Comparison {
  if (actual === undefined) return 'untold';
  return agreed === actual ? undefined : 'other';
}

function contentAnd(sha256: string, { shownSha256 }: ContentReport, rest: Comparison): Comparison {
  return rest ?? same(sha256, shownSha256);
}

/** Compares the key operation's input by kind, length and digest, if the entry records it. */
function compareInput(
  kind: DigestedContent['kind'],
  sha256: string,
  bytes: number,
  { input }: ContentReport,
): Comparison {
  if (input === undefined) return undefined;
  if (input.kind !== kind || input.bytes !== bytes) return 'other';
  if (input.sha256 === undefined) return 'untold';
  // An entry records a SHA-256 digest input as it is, and any other digest by its SHA-256.
  if (input.sha256 === sha256) return undefined;
  if (kind !== 'digest') return 'other';
  return same(sha256, hash('sha256', Buffer.from(input.sha256, 'base64url'), 'base64url'));
}

/** A self-certification is audited as a raw signature, of the digest that its description names. */
function compareCertified(type: string, text: string, use: ContentReport): Comparison {
  if (type !== 'openpgp-certification') return undefined;
  const digest = Buffer.from(String(factsInText(type, text)?.['signedDigest']), 'hex');
  return compareInput('digest', hash('sha256', digest, 'base64url'), digest.length, use);
}

/** A certificate's attachment is exactly its facts. That of a JWT or an envelope has content that no entry records. */
function compareCertificate(sha256: string, { typed }: ContentReport): Comparison {
  if (typed?.facts === undefined) return undefined;
  if (typed.type !== 'x509' && typed.type !== 'ssh') return undefined;
  return same(sha256, hash('sha256', canonicalize(typed.facts), 'base64url'));
}

function compareTyped(type: string, text: string, { typed }: ContentReport): Comparison {
  if (typed === undefined) return undefined;
  if (typed.type !== type) return 'other';
  const { facts, members } = typed;
  if (facts === undefined && members === undefined) return undefined;
  const agreed = factsInText(type, text);
  if (agreed === undefined) return 'other';
  if (facts !== undefined) return same(canonicalize(agreed), canonicalize(facts));
  for (const [name, value] of Object.entries(members ?? {})) {
    if (!Object.hasOwn(agreed, name)) return 'other';
    if (canonicalize(agreed[name]) !== canonicalize(value)) return 'other';
  }
  return undefined;
}
