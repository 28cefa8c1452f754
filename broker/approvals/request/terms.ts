/**
 * Derives an approval request's terms from an approval requirement. Identical requests have identical terms, so a retry
 * finds the same approval and a use can rebuild the signed document.
 */

import { hash } from 'node:crypto';
import { type RequestContext, withoutTool } from '../../../policy/names/request-context.ts';
import type { Quorum } from '../../../policy/quorum.ts';
import { sortedBranches, sortedSeats } from '../../../policy/rule/seats.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import { Failure } from '../../common/errors/failure.ts';
import {
  ANY,
  type ApprovalContent,
  type ApprovalRequest,
  contentProblem,
  MAX_DOCUMENT_BYTES,
  type RequesterChain,
} from './approval-request.ts';
import type { ApprovalRequirement } from './approval-requirement.ts';
import { inlineContent } from './inline-content.ts';
import { type Manifest, ManifestError, parseManifest } from './manifest.ts';
import { bindClaims } from './verified-claims.ts';

/** Space in the document for all members except the requester, the context, the content and the quorum. */
const OTHER_MEMBERS_BYTES = 1536;

/** An approval request without its origin, validity period and nonce. */
export type ApprovalTerms = Pick<
  ApprovalRequest,
  | 'requester'
  | 'onBehalfOf'
  | 'context'
  | 'bound'
  | 'operation'
  | 'key'
  | 'version'
  | 'algorithm'
  | 'content'
  | 'rule'
  | 'all'
  | 'any'
  | 'waitSeconds'
  | 'authority'
  | 'uses'
>;

/** `authority` computes the rule's digest for this requester and key. @throws Failure REQUEST_INVALID, POLICY_DENIED */
export function termsOf(
  approvalRequirement: ApprovalRequirement,
  authority: (rule: string, who: RequesterChain, key: string, catalogEntry: string) => string,
): ApprovalTerms {
  const { requester, onBehalfOf, operation, key, version, algorithm, allowance } = approvalRequirement;
  const { rule, quorum } = allowance;
  if (quorum === undefined || !Number.isSafeInteger(quorum.approvals) || quorum.approvals < 1)
    throw new Failure('POLICY_DENIED', 'the policy does not allow this');
  // Use only the names: the subject's token may be renewed while approvers decide.
  const chain =
    onBehalfOf === undefined
      ? { requester }
      : { requester, onBehalfOf: { subject: onBehalfOf.subject, priorActors: onBehalfOf.priorActors } };
  const binding = quorum.bind && bindClaims(quorum.bind, approvalRequirement.claimSets ?? []);
  if (binding?.problem !== undefined) {
    throw new Failure('POLICY_DENIED', binding.problem, { because: 'approval-terms' });
  }
  const who = { ...chain, ...(binding?.bound && { bound: binding.bound }) };
  // A standing grant is bound to the context too, so its uses cannot move to another artefact or ticket.
  const signed = signedContext(approvalRequirement);
  const context = signed && { context: signed };
  const seats = signedQuorum(quorum);
  const meaning = authority(rule, who, key, approvalRequirement.catalogEntry);
  if (quorum.covers === 'rule') {
    return {
      ...who,
      ...context,
      operation: ANY,
      key,
      version: 0,
      algorithm: ANY,
      content: { kind: 'any' },
      rule,
      ...seats,
      authority: meaning,
      uses: quorum.uses,
    };
  }
  const listing = listingOf(approvalRequirement);
  const { content } = listing ?? approvalRequirement;
  const problem = listing ? undefined : contentProblem(content, approvalRequirement.attachment);
  if (problem !== undefined) throw new Failure('REQUEST_INVALID', `cannot request approval: ${problem}`);
  if (content.kind === 'not-shown' && !quorum.blind) {
    throw new Failure('POLICY_DENIED', 'approvers cannot review a bare digest: send the message instead', {
      because: 'approval-terms',
    });
  }
  if (context || binding || seats) requireFitsInDocument({ who, context, content, ...seats });
  return {
    ...who,
    ...context,
    operation,
    key,
    version,
    algorithm,
    content,
    rule,
    ...seats,
    authority: meaning,
    uses: listing?.content.files ?? quorum.uses,
  };
}

/** Returns the terms of a quorum that approvers sign, or undefined if it is a plain threshold. */
export function signedQuorum({
  all,
  any,
  waitMs,
}: Quorum): Pick<ApprovalRequest, 'all' | 'any' | 'waitSeconds'> | undefined {
  const terms = {
    ...(all && { all: sortedSeats(all) }),
    ...(any && { any: sortedBranches(any) }),
    ...(waitMs !== undefined && { waitSeconds: waitMs / 1000 }),
  };
  return Object.keys(terms).length === 0 ? undefined : terms;
}

/** @throws Failure REQUEST_INVALID */
function requireFitsInDocument(members: object): void {
  if (Buffer.byteLength(canonicalize(members)) <= MAX_DOCUMENT_BYTES - OTHER_MEMBERS_BYTES) return;
  throw new Failure(
    'REQUEST_INVALID',
    'cannot request approval: the request is too long; shorten its context or content',
  );
}

/** A run's grant omits a tool that nobody chose, because each step of the run has another. */
function signedContext({
  context,
  toolIsDefault,
  allowance: { quorum },
}: ApprovalRequirement): RequestContext | undefined {
  if (toolIsDefault !== true) return context;
  if (quorum?.covers !== 'rule') return context;
  if (quorum.bind === undefined) return context;
  return withoutTool(context);
}

/**
 * Under `covers: manifest`, returns the request's list and the lines that name its input. Otherwise returns undefined.
 * @throws Failure REQUEST_INVALID, POLICY_DENIED
 */
export function listingOf({
  allowance,
  manifest,
}: ApprovalRequirement):
  | (Manifest & { readonly list: Uint8Array; readonly lines: readonly number[] })
  | undefined {
  if (allowance.quorum?.covers !== 'manifest') return undefined;
  if (manifest === undefined) {
    throw new Failure(
      'POLICY_DENIED',
      'the rule approves lists of files: use the `sign-files` command, or send `manifest`',
      { because: 'approval-terms' },
    );
  }
  try {
    const parsed = parseManifest(manifest.list);
    const lines = parsed.linesOf(manifest.input);
    if (lines.length === 0) {
      throw new Failure('POLICY_DENIED', 'the content to sign is not in the list', {
        because: 'approval-terms',
      });
    }
    return { ...parsed, list: manifest.list, lines };
  } catch (cause) {
    throw cause instanceof ManifestError ? new Failure('REQUEST_INVALID', cause.message, { cause }) : cause;
  }
}

/** To rebuild a stored document, pass it as the last argument. */
export function buildApprovalRequest(
  origin: string,
  terms: ApprovalTerms,
  stored: Pick<ApprovalRequest, 'notBefore' | 'notAfter' | 'nonce'> & { readonly content?: ApprovalContent },
): ApprovalRequest {
  const { notBefore, notAfter, nonce } = stored;
  return {
    v: 1,
    origin,
    ...terms,
    content: contentAsStored(terms, stored.content),
    notBefore,
    notAfter,
    nonce,
  };
}

/** A stored document may hold the text that the terms attach. The operation decides its kind, never the document. */
function contentAsStored(
  { content, operation }: ApprovalTerms,
  stored: ApprovalContent | undefined,
): ApprovalContent {
  if (content.kind !== 'attached') return content;
  if (stored === undefined || !('text' in stored)) return content;
  const inline = inlineContent(operation, Buffer.from(stored.text));
  return inline?.sha256 === content.sha256 ? inline : content;
}

/** Returns a key that is equal for identical requests. `excluded` separates runs that some approvers may not approve. */
export function requestKeyOf(terms: ApprovalTerms, excluded?: readonly unknown[]): string {
  return hash('sha256', canonicalize(excluded ? [terms, excluded] : terms), 'base64url');
}

export function authorityDigest(meaning: string, catalogEntry: string): string {
  return hash('sha256', canonicalize({ rule: meaning, catalogEntry }), 'base64url');
}
