/**
 * Lets an approver name a request by its whole digest. An ID is the digest's first half. A compromised broker can find
 * two requests with one ID, show one for review, and send the other to be signed.
 */

import { approvalDigest, approvalId } from '../../../approvals/request/approval-request.ts';

const FULL_ID = /^[0-9a-f]{64}$/;

export function fullIdOf(document: string): string {
  return approvalDigest(document).toString('hex');
}

export function isFullId(given: string): boolean {
  return FULL_ID.test(given);
}

/** Returns the ID by which the broker knows a request, given that ID or the full one. */
export function brokersId(given: string): string {
  return isFullId(given) ? given.slice(0, given.length / 2) : given;
}

export function isIdOf(given: string, document: string): boolean {
  return given === approvalId(document) || given === fullIdOf(document);
}
