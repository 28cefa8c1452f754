/**
 * Browser script for the approvals page, where approvers sign in, review requests and approve or reject them.
 *
 * The broker makes every decision. This script computes the WebAuthn challenge from the displayed document, so a
 * passkey can sign only the document that the page received. The page trusts the broker to render that document
 * faithfully, and a compromised control gateway can serve a fake page.
 */

import type {
  ApprovalDetail,
  ApprovalList,
  ApprovalSummary,
  AttachedContent,
  PasskeyAssertion,
  SignedIn,
  SignInChallenge,
  VoteResult,
} from '../../../proto/page-calls.ts';
import {
  callApi,
  element,
  fromBase64,
  passkeyErrorMessage,
  Refused,
  sha256,
  toBase64Url,
  toHex,
} from './wire.ts';

/** Must equal `ACT_DOMAIN` in broker/approvals/request/approval-request.ts. A test compares them. */
const ACT_DOMAIN = 'lastmile-act-v1\0';
/** Must equal `CONTENT_DOMAIN` in broker/approvals/request/approval-request.ts. A test compares them. */
const CONTENT_DOMAIN = 'lastmile-content-v1\0';
const PASSKEY_TIMEOUT_MS = 120_000;

const views = {
  'sign-in': element('sign-in-view', HTMLElement),
  list: element('list-view', HTMLElement),
  approval: element('approval-view', HTMLElement),
};
const message = element('message', HTMLElement);

let signedIn: SignedIn | undefined;
let current: ApprovalDetail | undefined;
/** Proves to the broker that the displayed request's attachment was fetched. Empty until then. */
let contentProof = '';
let savedUrl = '';

function show(view: keyof typeof views): void {
  for (const [name, section] of Object.entries(views)) section.hidden = name !== view;
  element('person', HTMLElement).hidden = signedIn === undefined;
  element('person-name', HTMLElement).textContent = signedIn?.approver ?? '';
  // Move focus to the new view for keyboard and screen reader users.
  views[view].querySelector('h1')?.focus();
}

function showMessage(text: string): void {
  message.textContent = text;
}

async function runAction(work: () => Promise<void>): Promise<void> {
  const buttons = [...document.querySelectorAll('button')].filter((button) => !button.disabled);
  for (const button of buttons) button.disabled = true;
  try {
    await work();
  } catch (error) {
    if (error instanceof Refused && error.reason === 'signed-out') {
      signedIn = undefined;
      current = undefined;
      show('sign-in');
    }
    showMessage(error instanceof Error ? error.message : String(error));
  } finally {
    for (const button of buttons) button.disabled = false;
  }
}

async function getAssertion(
  challenge: BufferSource,
  credentialIds: readonly string[],
): Promise<PasskeyAssertion> {
  let credential: Credential | null;
  try {
    credential = await navigator.credentials.get({
      publicKey: {
        challenge,
        rpId: location.hostname,
        // Empty at sign-in, which uses discoverable credentials so as not to reveal who is enrolled.
        allowCredentials: credentialIds.map((id) => ({ type: 'public-key', id: fromBase64(id) })),
        userVerification: 'required',
        timeout: PASSKEY_TIMEOUT_MS,
      },
    });
  } catch (error) {
    throw new Error(passkeyErrorMessage(error), { cause: error });
  }
  if (!(credential instanceof PublicKeyCredential)) throw new Error('the browser returned no passkey');
  const { authenticatorData, clientDataJSON, signature } =
    credential.response as AuthenticatorAssertionResponse;
  return {
    credentialId: toBase64Url(credential.rawId),
    authenticatorData: toBase64Url(authenticatorData),
    clientDataJson: toBase64Url(clientDataJSON),
    signature: toBase64Url(signature),
  };
}

async function signIn(): Promise<void> {
  const { challenge } = await callApi<SignInChallenge>('sign-in-challenge', {});
  signedIn = await callApi<SignedIn>('sign-in', await getAssertion(fromBase64(challenge), []));
  showMessage('');
  await route();
}

async function signOut(): Promise<void> {
  await callApi('sign-out', {});
  signedIn = undefined;
  current = undefined;
  location.hash = '';
  show('sign-in');
  showMessage('Signed out.');
}

async function showList(): Promise<void> {
  const list = await callApi<ApprovalList>('approvals', {});
  signedIn = list;
  current = undefined;
  element('list', HTMLUListElement).replaceChildren(...list.open.map(summaryItem));
  element('list-empty', HTMLElement).hidden = list.open.length > 0;
  show('list');
}

function summaryItem(approval: ApprovalSummary): HTMLLIElement {
  const item = document.createElement('li');
  const link = document.createElement('a');
  link.href = `#${approval.id}`;
  link.append(text('strong', titleOf(approval)), text('span', `requested by ${approval.requester}`));
  link.append(text('span', statusLine(approval)));
  if (approval.isEmergency) {
    link.className = 'emergency';
    link.prepend(text('span', 'Emergency access', 'loud'));
  }
  item.append(link);
  return item;
}

function text(tag: string, content: string, className = ''): HTMLElement {
  const element = document.createElement(tag);
  element.textContent = content;
  element.className = className;
  return element;
}

function titleOf({ operation, key }: ApprovalSummary): string {
  return key === '' ? operation : `${operation} with ${key}`;
}

function statusLine(approval: ApprovalSummary): string {
  const until = new Date(approval.notAfter).toLocaleString(undefined, {
    dateStyle: 'medium',
    timeStyle: 'long',
  });
  const vote =
    approval.vote === 'none' ? '' : ` · you have ${approval.vote === 'approve' ? 'approved' : 'rejected'} it`;
  return `${approval.approvals} of ${approval.approvalsNeeded} approvals · until ${until} · rule ${approval.rule}${vote}`;
}

async function showApproval(id: string): Promise<void> {
  const detail = await callApi<ApprovalDetail>('approval', { id });
  current = detail;
  contentProof = '';
  element('approval-title', HTMLElement).textContent = titleOf(detail);
  element('approval-facts', HTMLElement).textContent = `${detail.state} · ${statusLine(detail)}`;
  element('approval-lost', HTMLElement).textContent =
    detail.lostVotes.length === 0 ? '' : `Votes that no longer count: ${detail.lostVotes.join('; ')}.`;
  element('approval-why', HTMLElement).textContent =
    detail.why === '' ? '' : `Requester's reason: ${detail.why}`;
  element('approval-text', HTMLElement).textContent = detail.text;
  element('approval-document', HTMLElement).textContent = detail.documentText;
  element('approval-digest', HTMLElement).textContent = toHex(await challengeOf(detail.document));
  element('attachment', HTMLElement).hidden = !detail.hasAttachment;
  element('attachment-digest', HTMLElement).textContent = '';
  element('attachment-text', HTMLElement).hidden = true;
  element('attachment-save', HTMLElement).replaceChildren();
  element('vote', HTMLElement).hidden = detail.state !== 'open' || detail.vote !== 'none';
  element('approve', HTMLButtonElement).hidden = !detail.canApprove;
  element('reason', HTMLTextAreaElement).value = '';
  show('approval');
}

function challengeOf(act: string): Promise<Uint8Array<ArrayBuffer>> {
  return sha256(new TextEncoder().encode(ACT_DOMAIN + act));
}

async function fetchAttachment(): Promise<void> {
  if (current === undefined) return;
  const { content, text: readable } = await callApi<AttachedContent>('attachment', { id: current.id });
  const bytes = fromBase64(content);
  const digest = toBase64Url(await sha256(bytes));
  const inAct = (JSON.parse(current.document) as { content: { sha256?: string } }).content.sha256;
  if (inAct !== digest)
    throw new Error('the fetched content does not match the digest in this request: do not approve it');
  element('attachment-digest', HTMLElement).textContent =
    `${bytes.length} bytes; the SHA-256 matches the digest in the request.`;
  const view = element('attachment-text', HTMLElement);
  view.textContent = readable;
  view.hidden = false;
  contentProof = await proofOf(current.id, bytes);
  const save = document.createElement('a');
  save.textContent = 'Save the content';
  save.download = `content-of-${current.id}.bin`;
  URL.revokeObjectURL(savedUrl);
  savedUrl = URL.createObjectURL(new Blob([bytes], { type: 'application/octet-stream' }));
  save.href = savedUrl;
  element('attachment-save', HTMLElement).replaceChildren(save);
}

async function proofOf(id: string, content: Uint8Array<ArrayBuffer>): Promise<string> {
  const parts = new Blob([`${CONTENT_DOMAIN}${id}\0`, content]);
  return toBase64Url(await sha256(new Uint8Array(await parts.arrayBuffer())));
}

async function approve(): Promise<void> {
  if (current === undefined || signedIn === undefined) return;
  const { id, document: act, hasAttachment } = current;
  if (hasAttachment && contentProof === '')
    throw new Error('Fetch and read the content first: the request contains only its digest.');
  const assertion = await getAssertion(await challengeOf(act), signedIn.credentialIds);
  const { state } = await callApi<VoteResult>('approve', { id, contentProof, ...assertion });
  await returnToList(
    state === 'open' ? 'Your approval is recorded. The request needs more approvals.' : `Approved: ${state}.`,
  );
}

async function reject(): Promise<void> {
  if (current === undefined) return;
  const reason = element('reason', HTMLTextAreaElement).value.trim();
  if (reason === '')
    throw new Error('enter a reason: it is shown to the requester and recorded in the audit log');
  await callApi<VoteResult>('reject', { id: current.id, reason });
  await returnToList('Rejected.');
}

async function returnToList(text: string): Promise<void> {
  history.replaceState(null, '', '/');
  await showList();
  showMessage(text);
}

/** Shows the approval named by the URL fragment. Notifications link to it, and the fragment survives sign-in. */
async function route(): Promise<void> {
  const id = location.hash.slice(1);
  const isList = id === '' || id === 'open';
  if (signedIn === undefined || isList) await showList();
  if (!isList) await showApproval(id);
}

function onClick(id: string, work: () => Promise<void>): void {
  element(id, HTMLButtonElement).addEventListener('click', () => {
    showMessage('');
    void runAction(work);
  });
}

onClick('sign-in', signIn);
onClick('sign-out', signOut);
onClick('refresh', showList);
onClick('attachment-fetch', fetchAttachment);
onClick('approve', approve);
element('reject-form', HTMLFormElement).addEventListener('submit', (event) => {
  event.preventDefault();
  showMessage('');
  void runAction(reject);
});
window.addEventListener('hashchange', () => {
  showMessage('');
  void runAction(route);
});

void runAction(async () => {
  try {
    await route();
  } catch (error) {
    if (!(error instanceof Refused) || error.reason !== 'signed-out') throw error;
    show('sign-in');
  }
});
