/**
 * What a petition asks for, as an act: but for times and nonce the same for the same request, so that it is found again
 * when it is asked again, and made again when it is used. Pure.
 */

import { createHash } from 'node:crypto';
import { canonicalize } from '../../audit/entry/canonical.ts';
import { Failure } from '../../common/errors/failure.ts';
import { type Act, ANY, contentProblem, type Requesting } from './act.ts';
import type { Petition } from './petition.ts';

/** An act before it has times and a nonce. */
export type ActTerms = Pick<
  Act,
  | 'requester'
  | 'onBehalfOf'
  | 'operation'
  | 'key'
  | 'version'
  | 'algorithm'
  | 'content'
  | 'rule'
  | 'authority'
  | 'uses'
>;

/**
 * What is asked for. `authority` says what gives the rule its meaning for this requester and key.
 *
 * @throws Failure REQUEST_INVALID, POLICY_DENIED
 */
export function termsOf(
  petition: Petition,
  authority: (rule: string, who: Requesting, key: string, catalogEntry: string) => string,
): ActTerms {
  const { requester, onBehalfOf, operation, key, version, algorithm, content, attachment, allowance } =
    petition;
  const { rule, quorum } = allowance;
  if (quorum === undefined || !Number.isSafeInteger(quorum.approvals) || quorum.approvals < 1)
    throw new Failure('POLICY_DENIED', 'the policy does not allow this');
  // By name alone: the subject's token is renewed while people decide.
  const who =
    onBehalfOf === undefined
      ? { requester }
      : { requester, onBehalfOf: { subject: onBehalfOf.subject, priorActors: onBehalfOf.priorActors } };
  const meaning = authority(rule, who, key, petition.catalogEntry);
  if (quorum.covers === 'rule') {
    return {
      ...who,
      operation: ANY,
      key,
      version: 0,
      algorithm: ANY,
      content: { kind: 'any' },
      rule,
      authority: meaning,
      uses: quorum.uses,
    };
  }
  const problem = contentProblem(content, attachment);
  if (problem !== undefined)
    throw new Failure('REQUEST_INVALID', `nobody can be asked to approve this: ${problem}`);
  if (content.kind === 'not-shown' && !quorum.blind)
    throw new Failure(
      'POLICY_DENIED',
      'approvers would not see what they approve: send the message, not its digest',
    );
  return {
    ...who,
    operation,
    key,
    version,
    algorithm,
    content,
    rule,
    authority: meaning,
    uses: quorum.uses,
  };
}

/** The act at this broker: `origin` is that of its log. */
export function actOf(
  origin: string,
  terms: ActTerms,
  { notBefore, notAfter, nonce }: Pick<Act, 'notBefore' | 'notAfter' | 'nonce'>,
): Act {
  return { v: 1, origin, ...terms, notBefore, notAfter, nonce };
}

/** The same for the same request asked again. */
export function requestKeyOf(terms: ActTerms): string {
  return sha256(canonicalize(terms));
}

/** `authority` of an act: of what the policy says the rule means here, and of the key's catalog entry. */
export function authorityDigest(meaning: string, catalogEntry: string): string {
  return sha256(canonicalize({ rule: meaning, catalogEntry }));
}

function sha256(text: string): string {
  return createHash('sha256').update(text).digest('base64url');
}
