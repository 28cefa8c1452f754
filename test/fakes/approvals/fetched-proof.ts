import { contentProof } from '../../../broker/approvals/request/approval-request.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';

/** Fetches a request's attachment, and returns the proof that a vote on it needs. */
export async function fetchedProof(approver: Pick<ControlClient, 'approvals'>, id: string): Promise<string> {
  return contentProof(id, (await approver.approvals('GetAttachment', { id })).content);
}
