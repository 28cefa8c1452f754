/** Checks the message or digest of a request to sign or verify against its algorithm and the key setting `anyDigest`. */

import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { hasRuleFor } from '../key-checks.ts';
import { type Content, contentProblem, needsAnyDigest } from '../request-validation.ts';
import type { OperationParts } from '../steps/operation.ts';
import { type Intent, type KeyPermitted, Refused } from '../use.ts';

interface ContentRequest {
  readonly key: string;
  /** Empty selects the only algorithm of the key version. */
  readonly algorithm: string;
  readonly content: Content | undefined;
  readonly der: boolean;
}

/** Checks the content before the policy. Without an algorithm, most of that has to wait for `assertContentFits`. */
export function signedContentProblem(
  parts: OperationParts,
  caller: Caller,
  request: ContentRequest,
): string | undefined {
  if (request.algorithm === '' && request.content !== undefined) return undefined;
  return problemFor(parts, caller, request, request.algorithm);
}

/** Checks the content of a request without an algorithm, now that the key version has supplied one. @throws Refused */
export function assertContentFits(
  parts: OperationParts,
  permitted: KeyPermitted,
  request: ContentRequest,
): void {
  if (request.algorithm !== '') return;
  const problem = problemFor(parts, permitted.caller, request, permitted.jose);
  if (problem === undefined) return;
  throw new Refused(permitted, new Failure('REQUEST_INVALID', problem), permitted.decision);
}

/** Returns the check to repeat after a policy change, if the request may depend on `anyDigest`. */
export function anyDigestRecheck(
  parts: OperationParts,
  caller: Caller,
  { key, algorithm, content }: ContentRequest,
): Intent['isContentCurrent'] {
  if (content?.kind !== 'digest') return undefined;
  const mayDepend =
    algorithm === '' ? takesAnyDigest(parts, caller, key) : needsAnyDigest(content, algorithm);
  if (!mayDepend) return undefined;
  return ({ algorithm: chosen }) => !needsAnyDigest(content, chosen) || takesAnyDigest(parts, caller, key);
}

function problemFor(
  parts: OperationParts,
  caller: Caller,
  { key, content, der }: ContentRequest,
  algorithm: string,
): string | undefined {
  if (!needsAnyDigest(content, algorithm)) return contentProblem(content, algorithm, der);
  return contentProblem(content, algorithm, der, () => takesAnyDigest(parts, caller, key));
}

/** False for a caller without a rule for the key, which must learn nothing about it. */
function takesAnyDigest(parts: OperationParts, caller: Caller, key: string): boolean {
  return hasRuleFor(parts.policy(), caller, key) && parts.policy().keyTerms(key)?.anyDigest === true;
}
