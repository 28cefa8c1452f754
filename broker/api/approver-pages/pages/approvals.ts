/**
 * Browser script for the approvals page, where approvers sign in, review requests and approve or reject them.
 *
 * The broker makes every decision. This script renders the request and computes the WebAuthn challenge from the same
 * document, so a passkey signs what the page shows. A compromised control gateway can still serve a fake page.
 */

import type {
  ApprovalDetail,
  ApprovalList,
  ApprovalSummary,
  AttachedContent,
  PasskeyAssertion,
  SignedIn,
  SignedRequest,
  SignInChallenge,
  VoteResult,
} from '../../../proto/page-calls.ts';
import { boundPart, manifestPart, unboundPart } from './release.ts';
import {
  attachmentPart,
  capitalised,
  contentPart,
  fields,
  identity,
  localTime,
  node,
  requesterPart,
  scopePart,
  titleOf,
} from './request.ts';
import { termsParts } from './terms.ts';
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
/** Proves to the broker that the displayed request's attachment was fetched. Otherwise empty. */
let contentProof = '';
let savedUrl = '';

function show(view: keyof typeof views): void {
  for (const [name, section] of Object.entries(views)) section.hidden = name !== view;
  element('person', HTMLElement).hidden = signedIn === undefined;
  element('person-name', HTMLElement).textContent = signedIn?.approver ?? '';
  // Move focus to the new view for keyboard and screen reader users.
  views[view].querySelector('h1')?.focus();
  window.scrollTo(0, 0);
}

function showMessage(text: string): void {
  message.textContent = text;
  // On a phone, the button that caused the message can be several screens below it.
  if (text !== '') message.scrollIntoView({ block: 'nearest' });
}

async function runAction(work: () => Promise<unknown>): Promise<void> {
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

async function showList(): Promise<ApprovalList> {
  const list = await callApi<ApprovalList>('approvals', {});
  signedIn = list;
  current = undefined;
  element('list', HTMLUListElement).replaceChildren(...list.open.map(summaryItem));
  element('list-empty', HTMLElement).hidden = list.open.length > 0 || !list.isOpenComplete;
  element('list-incomplete', HTMLElement).hidden = list.isOpenComplete;
  fill('recent', ...list.recent.map(summaryItem));
  element('recent-view', HTMLElement).hidden = list.recent.length === 0 && list.isRecentComplete;
  element('recent-incomplete', HTMLElement).hidden = list.isRecentComplete;
  show('list');
  return list;
}

function fill(id: string, ...children: readonly (Node | string)[]): void {
  element(id, HTMLElement).replaceChildren(...node('div', '', ...children).childNodes);
}

function summaryItem(approval: ApprovalSummary): HTMLElement {
  const link = node(
    'a',
    approval.isEmergency ? 'card emergency' : 'card',
    node('strong', '', titleOf(approval, approval.keyVersion)),
    identity(approval.requester),
    approval.source ? node('span', 'small', 'Opened from ', identity(approval.source)) : '',
    approval.claimedReason &&
      node('span', 'small', 'Requester’s claim: ', node('q', '', approval.claimedReason)),
    node('span', 'status', ...statusOf(approval)),
    approval.waitsUntil ? node('span', 'small', waitText(approval.waitsUntil)) : '',
    approval.fillsNoSeat ? node('span', 'small', 'Your approval would fill no seat.') : '',
  );
  link.setAttribute('href', `#${approval.id}`);
  return node('li', '', link);
}

function statusOf(approval: ApprovalSummary): (Node | string)[] {
  const { state, vote, approvals, approvalsNeeded, notAfter, openedAt } = approval;
  const isValid = state === 'open' || state === 'approved';
  const label = state === 'open' ? `${approvals} of ${approvalsNeeded} approvals` : capitalised(state);
  return [
    approval.isEmergency ? node('span', 'badge rejected', 'Emergency access') : '',
    node('span', `badge ${state}`, approval.waitsUntil ? 'Waiting period' : label),
    approval.blocked ? node('span', 'badge rejected', capitalised(approval.blocked)) : '',
    approval.openSeats ? node('span', 'small', `Still needs ${approval.openSeats}`) : '',
    vote === 'none' ? '' : node('span', 'badge', vote === 'approve' ? 'You approved' : 'You rejected'),
    node('span', 'small', isValid ? `Expires ${localTime(notAfter)}` : `Requested ${localTime(openedAt)}`),
  ];
}

function waitText(until: string): string {
  return `The quorum is met. Unless an approver rejects the request, it can be used from ${localTime(until)}.`;
}

function votesPart(detail: ApprovalDetail): Node[] {
  const { votes, state, closedBy, closeReason, unsignedTerms = [] } = detail;
  const rows = votes.map(
    ({ approver, lost }) =>
      [approver, lost === '' ? 'Approved' : `No longer counts: ${approver} ${lost}`] as const,
  );
  const closing = `${capitalised(state)}${closeReason && `: ${closeReason}`}`;
  const notes = votes.length === 0 && state === 'open' ? ['No votes yet.', ...unsignedTerms] : unsignedTerms;
  return [node('p', 'small', notes.join(' ')), fields([...rows, closedBy !== '' && [closedBy, closing]])];
}

async function showApproval(id: string): Promise<void> {
  const detail = await callApi<ApprovalDetail>('approval', { id });
  const digest = toHex(await challengeOf(detail.document));
  if (digest.slice(0, 32) !== id)
    throw new Error(
      'the document does not match the approval id: do not approve it, and tell your administrator',
    );
  const request = JSON.parse(detail.document) as SignedRequest;
  const { content, bound = {} } = request;
  const bareDigest = await checkedDigest(content, detail.digest);
  const attached = await attachmentOf(detail, request);
  // Nothing can be signed if rendering fails. There is no await between here and `current = detail`.
  current = undefined;
  const [terms, technical] = termsParts(request, detail.keyVersion);
  fill('approval-title', titleOf(request, request.version || detail.keyVersion));
  fill('approval-scope', ...scopePart(request));
  fill('approval-status', ...statusOf({ ...detail, notAfter: request.notAfter }));
  fill('approval-requester', ...requesterPart(request));
  fill('approval-content', ...attached.parts, ...contentPart(request, bareDigest));
  element('content-card', HTMLElement).hidden = content.kind === 'any';
  const claims = { bound: boundPart(bound), unbound: unboundPart(detail.claims ?? {}, bound) };
  for (const [name, part] of Object.entries(claims)) {
    fill(`approval-${name}`, ...part);
    element(`${name}-card`, HTMLElement).hidden = part.length === 0;
  }
  // A repository and ref say who asks better than a CI job's SPIFFE ID does.
  const place = detail.source && !request.onBehalfOf ? 'afterend' : 'beforebegin';
  element('content-card', HTMLElement).insertAdjacentElement(place, element('requester-card', HTMLElement));
  fill('approval-terms', terms);
  fill('approval-technical', technical);
  fill('approval-document', detail.document);
  fill('approval-digest', digest);
  fill(
    'approval-background',
    detail.isEmergency
      ? node('p', 'alert', 'This is an emergency rule. Each use is flagged in the audit log.')
      : '',
    fields([
      ['Rule description', detail.ruleDescription || 'The current policy does not describe this rule.'],
      detail.why !== '' && ['Requester’s note, not verified', detail.why],
    ]),
  );
  fill('approval-votes', ...votesPart(detail));
  showChoices(detail, request);
  element('reason', HTMLTextAreaElement).value = '';
  contentProof = attached.proof;
  current = detail;
  show('approval');
}

/** Shows the buttons that this approver can use, and says what a vote would do. */
function showChoices(detail: ApprovalDetail, { content, waitSeconds }: SignedRequest): void {
  const { state, vote, waitsUntil, fillsNoSeat, canApprove } = detail;
  const hasVoted = vote !== 'none';
  // A waiting period is also for those who have approved, and then learn of a problem.
  const offersVeto = !hasVoted || waitSeconds !== undefined;
  element('vote', HTMLElement).hidden = state !== 'open' || !offersVeto;
  const decision = element('decision', HTMLElement);
  decision.hidden = !canApprove || hasVoted;
  // Where there is content to read, the button stays below it.
  decision.classList.toggle('pinned', ['manifest', 'any', 'not-shown'].includes(content.kind));
  fill('cannot-approve', `Your approval would not count: ${detail.whyNot}.`);
  element('cannot-approve', HTMLElement).hidden = !detail.whyNot;
  element('no-seat', HTMLElement).hidden = !canApprove || !fillsNoSeat;
  fill('waiting', waitsUntil ? waitText(waitsUntil) : '');
  element('waiting', HTMLElement).hidden = !waitsUntil;
  fill('reason-label', `${decision.hidden ? 'Reject' : 'Or reject'} it permanently. Reason:`);
}

/** The document holds only the hash of a bare digest. */
async function checkedDigest(content: SignedRequest['content'], hex = ''): Promise<string> {
  if (content.kind !== 'not-shown' || hex === '') return '';
  const bytes = Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
  if (toBase64Url(await sha256(bytes)) !== content.sha256)
    throw new Error('the digest does not match the hash in this request: do not approve it');
  return toHex(bytes);
}

function challengeOf(act: string): Promise<Uint8Array<ArrayBuffer>> {
  return sha256(new TextEncoder().encode(ACT_DOMAIN + act));
}

/** Renders the checked attachment, or says why it cannot. Without a proof, the approver can only reject. */
async function attachmentOf(
  { id, state, hasAttachment }: ApprovalDetail,
  { content, operation }: SignedRequest,
): Promise<{ readonly parts: (Node | string)[]; readonly proof: string }> {
  const without = (style: string, why: string) => ({ parts: [node('p', style, why)], proof: '' });
  if (!hasAttachment || content.kind === 'any') return { parts: [], proof: '' };
  if (state !== 'open' && state !== 'approved') {
    return without('small', 'The content is not kept once a request closes.');
  }
  let bytes: Uint8Array<ArrayBuffer>;
  try {
    bytes = fromBase64((await callApi<AttachedContent>('attachment', { id })).content);
  } catch (error) {
    if (!(error instanceof Refused) || error.reason !== 'not-found') throw error;
    return without('alert', 'The broker does not have the content: the requester must repeat the request.');
  }
  if (toBase64Url(await sha256(bytes)) !== content.sha256) {
    return without('alert', 'The content does not match the digest in this request: do not approve it.');
  }
  const isList = content.kind === 'manifest';
  const save = document.createElement('a');
  save.textContent = isList ? 'Save the list' : 'Save the content';
  save.download = `content-of-${id}.${isList ? 'txt' : 'bin'}`;
  URL.revokeObjectURL(savedUrl);
  savedUrl = URL.createObjectURL(new Blob([bytes], { type: 'application/octet-stream' }));
  save.href = savedUrl;
  const parts = [
    ...(isList ? manifestPart(bytes, content.files) : attachmentPart(bytes, operation)),
    node('p', 'small', `${bytes.length} bytes; the SHA-256 matches the digest in the request.`),
    node('p', '', save),
  ];
  return { parts, proof: await proofOf(id, bytes) };
}

async function proofOf(id: string, content: Uint8Array<ArrayBuffer>): Promise<string> {
  const parts = new Blob([`${CONTENT_DOMAIN}${id}\0`, content]);
  return toBase64Url(await sha256(new Uint8Array(await parts.arrayBuffer())));
}

async function approve(): Promise<void> {
  if (current === undefined || signedIn === undefined) return;
  const { id, document: act, hasAttachment } = current;
  if (hasAttachment && contentProof === '') {
    throw new Error('The content is missing or does not match its digest, so you cannot approve.');
  }
  const assertion = await getAssertion(await challengeOf(act), signedIn.credentialIds);
  const { state } = await callApi<VoteResult>('approve', { id, contentProof, ...assertion });
  const { open } = await returnToList();
  const summary = open.find((one) => one.id === id);
  showMessage(`Your approval is recorded. ${outcomeText(state, summary)}`);
}

function outcomeText(state: string, summary: ApprovalSummary | undefined): string {
  if (state !== 'open') return 'The request is approved.';
  if (summary === undefined) return '';
  if (summary.blocked) return `The request cannot be used: ${summary.blocked}.`;
  if (summary.waitsUntil) return waitText(summary.waitsUntil);
  return 'The request needs more approvals.';
}

async function reject(): Promise<void> {
  if (current === undefined) return;
  const reason = element('reason', HTMLTextAreaElement).value.trim();
  if (reason === '')
    throw new Error('enter a reason: it is shown to the requester and recorded in the audit log');
  await callApi<VoteResult>('reject', { id: current.id, reason });
  await returnToList();
  showMessage('Rejected.');
}

function returnToList(): Promise<ApprovalList> {
  history.replaceState(null, '', '/');
  return showList();
}

/** Shows the approval named by the URL fragment. Notifications link to it, and the fragment survives sign-in. */
async function route(): Promise<void> {
  const id = location.hash.slice(1);
  const isList = id === '' || id === 'open';
  if (signedIn === undefined || isList) await showList();
  if (!isList) await showApproval(id);
}

function onClick(id: string, work: () => Promise<unknown>): void {
  element(id, HTMLButtonElement).addEventListener('click', () => {
    showMessage('');
    void runAction(work);
  });
}

onClick('sign-in', signIn);
onClick('sign-out', signOut);
onClick('refresh', showList);
onClick('approve', approve);
onClick('to-reject', async () => element('reason', HTMLElement).focus());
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
