/** Shows approvers what another policy changes. */

import { createHash } from 'node:crypto';
import type { ActContent } from '../../approvals/request/act.ts';
import type { Petition } from '../../approvals/request/petition.ts';

/** As JSON; above it, approvers get the text beside the act. */
const MAX_SHOWN_BYTES = 16 * 1024;
const MAX_ATTACHED_BYTES = 1024 * 1024;
export const POLICY_ACTIVATE = 'policy.activate';
const CUT = '\n(cut here: read the whole of the proposed policy)\n';

/** What people are asked where `governance` wants them to agree. */
export function policyPetition(change: {
  /** SPIFFE ID of who proposes it. */
  readonly by: string;
  readonly before: string;
  readonly after: string;
  readonly differences: readonly string[];
  readonly allowance: Petition['allowance'];
}): Petition {
  const { by, before, after, differences, allowance } = change;
  return {
    requester: by,
    operation: POLICY_ACTIVATE,
    key: '',
    version: 0,
    algorithm: '',
    ...showPolicyChange(before, after, differences),
    allowance,
    catalogEntry: '',
  };
}

/** The first lines of what they are shown. */
export function changeHeading(before: string, after: string): string {
  return `in force: ${before}\nproposed: ${after}\n`;
}

/**
 * What approvers of another policy are shown: both hashes and everything that differs. Made again when it is activated,
 * so that an approval is for this change of this policy: once another one is in force, it serves for nothing.
 */
function showPolicyChange(
  before: string,
  after: string,
  differences: readonly string[],
): Pick<Petition, 'content' | 'attachment'> {
  const text = `${changeHeading(before, after)}${differences.join('\n')}\n`;
  const content: ActContent = { kind: 'shown', type: 'policy', text, sha256: sha256(Buffer.from(text)) };
  if (Buffer.byteLength(JSON.stringify(content)) <= MAX_SHOWN_BYTES) return { content };
  let attachment = Buffer.from(text);
  if (attachment.length > MAX_ATTACHED_BYTES) {
    // The hash of the whole stands in the first lines.
    attachment = Buffer.concat([
      attachment.subarray(0, MAX_ATTACHED_BYTES - Buffer.byteLength(CUT)),
      Buffer.from(CUT),
    ]);
  }
  return { content: { kind: 'attached', sha256: sha256(attachment), bytes: attachment.length }, attachment };
}

function sha256(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('base64url');
}
