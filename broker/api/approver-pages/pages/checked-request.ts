/** Fetches a request and its attachment, and checks both against the id in the address. */

import type { ApprovalDetail, AttachedContent, SignedIn, SignedRequest } from '../../../proto/page-calls.ts';
import { call } from './session.ts';
import { fromBase64, isRefusal, Refused, sha256, toBase64Url, toHex } from './wire.ts';

/** Must equal `APPROVAL_DOMAIN` in broker/approvals/request/approval-request.ts, or no vote verifies. */
const APPROVAL_DOMAIN = 'lastmile-act-v1\0';
/** Must equal `CONTENT_DOMAIN` in the same file. */
const CONTENT_DOMAIN = 'lastmile-content-v1\0';

interface Attachment {
  /** Set only if they match the digest in the document. */
  readonly bytes?: Uint8Array<ArrayBuffer>;
  /** Proves to the broker that the bytes were fetched. Without one, the approver can only reject. */
  readonly proof: string;
  /** Why there are no bytes, as a sentence. */
  readonly problem?: string;
  /** True if the broker has sent the content, so that a refresh need not fetch it again. */
  readonly isFetched?: boolean;
}

export interface CheckedRequest {
  readonly detail: ApprovalDetail & SignedIn;
  readonly request: SignedRequest;
  /** The digest of the document, which the passkey signs. */
  readonly challenge: Uint8Array<ArrayBuffer>;
  /** In hex, or empty. The document holds only its hash. */
  readonly bareDigest: string;
  readonly attachment: Attachment;
}

const NO_ATTACHMENT: Attachment = { proof: '' };

/** `previous` is the last answer for the same id. @throws Refused, or Error if a check fails */
export async function readRequest(
  id: string,
  previous: CheckedRequest | undefined,
  signal: AbortSignal,
): Promise<CheckedRequest> {
  const detail = await call<ApprovalDetail & SignedIn>('approval', { id }, signal);
  const challenge = await sha256(new TextEncoder().encode(APPROVAL_DOMAIN + detail.document));
  if (toHex(challenge).slice(0, 32) !== id || detail.id !== id) {
    throw new Error(
      'the document does not match the approval id: do not approve it, and tell your administrator',
    );
  }
  const request = JSON.parse(detail.document) as SignedRequest;
  const bareDigest = await checkedDigest(request.content, detail.digest);
  const attachment = previous?.attachment.isFetched
    ? previous.attachment
    : await readAttachment(detail, request.content, signal);
  return { detail, request, challenge, bareDigest, attachment };
}

async function checkedDigest(content: SignedRequest['content'], hex = ''): Promise<string> {
  if (content.kind !== 'not-shown' || hex === '') return '';
  const bytes = Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
  if (toBase64Url(await sha256(bytes)) !== content.sha256) {
    throw new Error('the digest does not match the hash in this request: do not approve it');
  }
  return toHex(bytes);
}

/** A request whose content cannot be fetched is still shown, so that it can be rejected. */
async function readAttachment(
  { id, hasAttachment, contentGone }: ApprovalDetail,
  content: SignedRequest['content'],
  signal: AbortSignal,
): Promise<Attachment> {
  if (!hasAttachment || content.kind === 'any') return NO_ATTACHMENT;
  if (contentGone !== undefined) return { proof: '', problem: contentGone };
  let bytes: Uint8Array<ArrayBuffer>;
  try {
    bytes = fromBase64((await call<AttachedContent>('attachment', { id }, signal)).content);
  } catch (error) {
    if (!(error instanceof Refused) || error.reason === 'signed-out') throw error;
    if (isRefusal(error, 'not-found')) return { proof: '', problem: error.message };
    return { proof: '', problem: `The content did not load: ${error.message}. This page keeps trying.` };
  }
  if (toBase64Url(await sha256(bytes)) !== content.sha256) {
    const problem = 'The content does not match the digest in this request: do not approve it.';
    return { proof: '', problem, isFetched: true };
  }
  const proved = await new Blob([`${CONTENT_DOMAIN}${id}\0`, bytes]).arrayBuffer();
  return { bytes, proof: toBase64Url(await sha256(new Uint8Array(proved))), isFetched: true };
}
