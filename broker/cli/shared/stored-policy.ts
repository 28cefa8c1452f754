/** Reads the text of a policy from the broker, with whichever method the caller's role allows. */

import { hash } from 'node:crypto';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { isDenial } from '../../evidence/shared/denied-request.ts';

interface StoredPolicy {
  readonly policyHash: string;
  readonly content: Buffer;
  /** Undefined if the broker's answer does not tell. */
  readonly inForce: boolean | undefined;
}

/**
 * An empty hash selects the active policy. Tries the auditors' method first, so that reading causes them no denial.
 * `Admin.GetPolicy` also works while the audit log is unwritable, and fetches a text from a cluster's other members.
 * @returns undefined if the caller has only the auditors' method, and this broker does not store the text
 */
export async function readStoredPolicy(
  client: ControlClient,
  policyHash: string,
): Promise<StoredPolicy | undefined> {
  const audited = await readAsAuditor(client, policyHash).catch(asAnswer);
  if (audited !== undefined && !(audited instanceof LastmileError)) return audited;
  try {
    return await client.admin('GetPolicy', { policyHash });
  } catch (error) {
    if (!isDenial(error)) throw error;
    if (audited !== undefined) throw audited;
    return undefined;
  }
}

async function readAsAuditor(client: ControlClient, wanted: string): Promise<StoredPolicy | undefined> {
  const { policy: content } = await client.audit('GetAccess', { policyHash: wanted });
  const policyHash = `sha256:${hash('sha256', content)}`;
  if (wanted === '') return { policyHash, content, inForce: true };
  if (policyHash !== wanted || content.length === 0) return undefined;
  return { policyHash, content, inForce: undefined };
}

function asAnswer(error: unknown): LastmileError {
  if (!(error instanceof LastmileError) || error.reason === 'BROKER_UNREACHABLE') throw error;
  return error;
}
