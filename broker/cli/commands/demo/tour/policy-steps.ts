/** The tour's steps that show what a rule can require. Each returns what it saw, or throws if that was not expected. */

import { contentProof } from '../../../../approvals/request/approval-request.ts';
import { LastmileError } from '../../../../client/client.ts';
import { jwsSign } from '../../approvals/approver-signature.ts';
import { APPROVERS, BURST_LIMIT, HOUR_MS, HOURS_UNTIL_OPEN, ISSUER, KEYS, WORKLOAD } from './cast.ts';
import { requireRefusal, requireValid, type Session, signMessage } from './session.ts';

const OTHER_JOB = 'fork';
const BURST_SIZE = 20;

export async function attestation(session: Session): Promise<string> {
  const trusted = await session.job(ISSUER.trustedJob);
  await requireValid(trusted, KEYS.attested, [await signMessage(trusted, KEYS.attested)]);
  const other = await session.job(OTHER_JOB);
  const { reason } = await requireRefusal(signMessage(other, KEYS.attested), 'POLICY_DENIED');
  return `the attested CI job "${ISSUER.trustedJob}" signs, and the job "${OTHER_JOB}" gets ${reason}`;
}

export async function quorum(session: Session): Promise<string> {
  for (const { name } of APPROVERS) {
    const { metadata } = await requireRefusal(session.sign(KEYS.approved), 'APPROVAL_REQUIRED');
    const id = metadata['approval'] ?? '';
    const approver = await session.person(name);
    const { approval } = await approver.approvals('Get', { id });
    if (approval === null) throw new Error(`${name} cannot see the approval request ${id}`);
    const { content } = await approver.approvals('GetAttachment', { id });
    const jws = jwsSign(session.privateKey(name), approval.act);
    await approver.approvals('Approve', { id, jws, contentProof: contentProof(id, content) });
  }
  await requireValid(await session.workload(), KEYS.approved, [await session.sign(KEYS.approved)]);
  const votes = APPROVERS.map(({ name, team }) => `${team} (${name})`);
  return `a request waits for ${votes.join(' and ')}, and signs after both approve`;
}

export async function hours(session: Session): Promise<string> {
  const { reason } = await requireRefusal(session.sign(KEYS.scheduled), 'POLICY_DENIED');
  // A denial does not give its cause, so check that only the time differs from an allowed request.
  const operator = await session.person('operator');
  const { decision } = await operator.admin('ExplainPolicy', {
    workload: WORKLOAD.spiffeId,
    key: KEYS.scheduled,
    operation: 'sign',
    algorithm: 'ES256',
    at: new Date(Date.now() + HOURS_UNTIL_OPEN * HOUR_MS).toISOString(),
  });
  if (decision !== 'allow') throw new Error('the request would also be denied within its hours');
  return `a request outside its hours gets ${reason}; a dry run for ${HOURS_UNTIL_OPEN} hours later is allowed`;
}

export async function rateLimit(session: Session): Promise<string> {
  const results = await Promise.allSettled(
    Array.from({ length: BURST_SIZE }, () => session.sign(KEYS.limited)),
  );
  const errors: unknown[] = results.flatMap((result) =>
    result.status === 'rejected' ? [result.reason] : [],
  );
  for (const error of errors) {
    if (!(error instanceof LastmileError) || error.reason !== 'RATE_LIMITED') throw error;
  }
  const signed = BURST_SIZE - errors.length;
  const seen = `a burst of ${BURST_SIZE} meets a limit of ${BURST_LIMIT} an hour: ${signed} sign, and ${errors.length} get RATE_LIMITED`;
  if (signed !== BURST_LIMIT) throw new Error(seen);
  return seen;
}
