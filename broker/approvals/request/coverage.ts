/**
 * Whether an act covers a use: part by part, the same for the broker just before the use and for whoever reads its entry
 * afterwards. Pure; owns nothing.
 *
 * `PARTS` and `CONTENTS` are typed by the act: a member or a kind of content that is added to it does not compile until
 * somebody has said here how it is compared (`coverage.test.ts` tries each).
 */

import { createHash } from 'node:crypto';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';
import { type Act, type ActContent, actDocument, approvalId } from './act.ts';
import { factsInText } from './facts-for-approvers.ts';

/** A use of an approval, as somebody tells of it. What is undefined is not told. */
export interface UseReport {
  /** Id of the approval. */
  readonly approval: string | undefined;
  readonly origin: string | undefined;
  readonly requester: string | undefined;
  /** Here undefined means that the requester acted for itself. */
  readonly onBehalfOf?: { readonly subject?: unknown; readonly priorActors?: unknown } | undefined;
  readonly operation: string | undefined;
  /** Empty: of no key. */
  readonly key: string | undefined;
  /** As the request pins it; 0: it does not. */
  readonly version: number | undefined;
  readonly algorithm: string | undefined;
  readonly rule: string | undefined;
  readonly authority: string | undefined;
  /** Of the use, from 1. */
  readonly number: number | undefined;
  /** When it was taken, milliseconds of the Unix epoch, and how far that may be wrong. */
  readonly at: number | undefined;
  readonly doubtMs: number;
  readonly content: ContentReport;
}

/** What a use was about. */
interface ContentReport {
  /** SHA-256, base64url, of what approvers are shown of it. */
  readonly shownSha256: string | undefined;
  /** What the key was used on, where that is the content itself and nothing that was built from it. */
  readonly input?: DigestedContent | undefined;
  /** Where approvers are shown something by its type: all of its facts, or some members of what it says. */
  readonly typed?:
    | { readonly type: string; readonly facts?: object | undefined; readonly members?: object | undefined }
    | undefined;
}

/** `other`: it is told otherwise. `untold`: nobody can say. */
type Finding = 'other' | 'untold' | undefined;

interface Uncovered {
  readonly part: keyof Act;
  readonly finding: 'other' | 'untold';
}

/** The first part in which the act and the use differ, else the first that is not told; undefined: the act covers it. */
export function uncovered(act: Act, use: UseReport): Uncovered | undefined {
  let untold: Uncovered | undefined;
  for (const part of Object.keys(PARTS) as (keyof Act)[]) {
    const finding = PARTS[part](act, use);
    if (finding === 'other') return { part, finding };
    if (finding === 'untold') untold ??= { part, finding };
  }
  return untold;
}

/** Whether this moment is within the time of the act, also when the clock is wrong by as much as it may be. */
export function isWithin(
  { notBefore, notAfter }: Pick<Act, 'notBefore' | 'notAfter'>,
  at: number,
  doubtMs: number,
): boolean {
  return isBegun({ notBefore }, at, doubtMs) && isNotOver({ notAfter }, at, doubtMs);
}

/** Not certainly before it. */
function isBegun({ notBefore }: Pick<Act, 'notBefore'>, at: number, doubtMs: number): boolean {
  return at + doubtMs >= Date.parse(notBefore);
}

/** Certainly before its end. */
function isNotOver({ notAfter }: Pick<Act, 'notAfter'>, at: number, doubtMs: number): boolean {
  return at + doubtMs < Date.parse(notAfter);
}

const PARTS: { readonly [Part in keyof Act]-?: (act: Act, use: UseReport) => Finding } = {
  v: ({ v }) => same(v, 1),
  origin: ({ origin }, use) => same(origin, use.origin),
  requester: ({ requester }, use) => same(requester, use.requester),
  onBehalfOf: (act, use) => same(chainOf(act), chainOf(use)),
  // Of a standing grant the rule says which operations, versions and algorithms there are.
  operation: (act, use) => (isGrant(act) ? undefined : same(act.operation, use.operation)),
  key: ({ key }, use) => same(key, use.key),
  version: (act, use) => (isGrant(act) ? undefined : same(act.version, use.version)),
  algorithm: (act, use) => (isGrant(act) ? undefined : same(act.algorithm, use.algorithm)),
  content: ({ content }, use) => compareContent(content, use.content),
  rule: ({ rule }, use) => same(rule, use.rule),
  authority: ({ authority }, use) => same(authority, use.authority),
  notBefore: (act, { at, doubtMs }) =>
    at === undefined ? 'untold' : isBegun(act, at, doubtMs) ? undefined : 'other',
  notAfter: (act, { at, doubtMs }) =>
    at === undefined ? 'untold' : isNotOver(act, at, doubtMs) ? undefined : 'other',
  uses: ({ uses }, { number }) =>
    number === undefined
      ? 'untold'
      : Number.isSafeInteger(number) && number >= 1 && number <= uses
        ? undefined
        : 'other',
  // What tells two acts apart that say the same: only the id of the very document has it.
  nonce: (act, use) =>
    use.approval === undefined ? 'untold' : same(approvalId(actDocument(act)), use.approval),
};

type ContentOf<Kind extends ActContent['kind']> = Extract<ActContent, { readonly kind: Kind }>;
const CONTENTS: {
  readonly [Kind in ActContent['kind']]: (content: ContentOf<Kind>, use: ContentReport) => Finding;
} = {
  any: () => undefined,
  message: ({ sha256, bytes }, use) => contentAnd(sha256, use, compareInput('message', sha256, bytes, use)),
  attached: ({ sha256, bytes }, use) => contentAnd(sha256, use, compareInput('message', sha256, bytes, use)),
  'not-shown': ({ sha256, bytes }, use) =>
    contentAnd(sha256, use, compareInput('digest', sha256, bytes, use)),
  shown: ({ type, text, sha256 }, use) => contentAnd(sha256, use, compareTyped(type, text, use)),
};

function compareContent(content: ActContent, use: ContentReport): Finding {
  // The kind is the member of the union that its comparison takes.
  const compare = CONTENTS[content.kind] as (content: ActContent, use: ContentReport) => Finding;
  return compare(content, use);
}

function chainOf({ onBehalfOf }: Pick<UseReport, 'onBehalfOf'>): string {
  return JSON.stringify([onBehalfOf?.subject, onBehalfOf?.priorActors]);
}

function isGrant({ content }: Act): boolean {
  return content.kind === 'any';
}

function same<T>(agreed: T, actual: T | undefined): Finding {
  if (actual === undefined) return 'untold';
  return agreed === actual ? undefined : 'other';
}

function contentAnd(sha256: string, { shownSha256 }: ContentReport, rest: Finding): Finding {
  return rest ?? same(sha256, shownSha256);
}

/** What a key was used on, where the entry has it: bytes of one kind, by their digest. */
function compareInput(
  kind: DigestedContent['kind'],
  sha256: string,
  bytes: number,
  { input }: ContentReport,
): Finding {
  if (input === undefined) return undefined;
  if (input.kind !== kind || input.bytes !== bytes) return 'other';
  if (input.sha256 === undefined) return 'untold';
  // Entries name a SHA-256 by itself, and every other digest by the SHA-256 of it.
  const isSame =
    input.sha256 === sha256 ||
    (kind === 'digest' && sha256Of(Buffer.from(input.sha256, 'base64url')) === sha256);
  return isSame ? undefined : 'other';
}

function compareTyped(type: string, text: string, { typed }: ContentReport): Finding {
  if (typed === undefined) return undefined;
  if (typed.type !== type) return 'other';
  const { facts, members } = typed;
  if (facts === undefined && members === undefined) return undefined;
  const agreed = factsInText(type, text);
  if (agreed === undefined) return 'other';
  const isSame =
    facts === undefined
      ? Object.entries(members ?? {}).every(
          ([name, value]) =>
            Object.hasOwn(agreed, name) && canonicalize(agreed[name]) === canonicalize(value),
        )
      : canonicalize(agreed) === canonicalize(facts);
  return isSame ? undefined : 'other';
}

function sha256Of(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('base64url');
}
