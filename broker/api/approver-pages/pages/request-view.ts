/** Renders one request: its signed parts once, and its state and buttons after each of the broker's answers. */

import type { ApprovalDetail, EarlierRejection } from '../../../proto/page-calls.ts';
import { isRejecting } from './ballots.ts';
import type { CheckedRequest } from './checked-request.ts';
import { assignReasonBox } from './reason-box.ts';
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
import { fill, linkTo, setUsable, setVisible } from './screen.ts';
import { isLive, statusOf, waitText } from './status.ts';
import { termsParts } from './terms.ts';
import { element, toHex } from './wire.ts';

/** `checking`: the broker is being asked again. `unknown`: a call failed, or a vote has changed the state. */
export type Certainty = 'current' | 'checking' | 'unknown';

/** Orders of the cards. Approve never floats, so that it covers nothing. */
const DETAILS = ['background-card', 'terms-card', 'votes-card'];
const LAYOUTS = {
  workload: ['bound-card', 'unbound-card', 'requester-card', 'content-card', ...DETAILS, 'decision'],
  // A repository and ref say who asks better than a CI job's SPIFFE ID does.
  run: ['bound-card', 'unbound-card', 'content-card', 'requester-card', ...DETAILS, 'decision'],
  // The signed run and its files are all that there is to read, and fit on a phone's first screen with the button.
  release: ['bound-card', 'content-card', 'decision', 'unbound-card', 'requester-card', ...DETAILS],
};

let drawn: CheckedRequest | undefined;
let savedUrl = '';

export function clearRequest(): void {
  drawn = undefined;
  URL.revokeObjectURL(savedUrl);
  for (const part of document.querySelectorAll('[data-filled]')) part.replaceChildren();
  setVisible('decision', false);
  setVisible('reject-form', false);
  assignReasonBox(undefined);
}

export function drawRequest(checked: CheckedRequest, certainty: Certainty): void {
  if (drawn === undefined) drawDocument(checked);
  if (drawn?.attachment !== checked.attachment) drawContent(checked);
  drawn = checked;
  drawState(checked, certainty !== 'unknown');
  drawChoices(checked, certainty);
}

function drawDocument(checked: CheckedRequest): void {
  const { detail, request, challenge } = checked;
  const { bound = {} } = request;
  const [terms, technical] = termsParts(request, detail.keyVersion);
  fill('approval-title', titleOf(request, request.version || detail.keyVersion));
  fill('approval-scope', ...scopePart(request));
  const claims = { bound: boundPart(bound), unbound: unboundPart(detail.claims ?? {}, bound) };
  for (const [name, part] of Object.entries(claims)) {
    fill(`approval-${name}`, ...part);
    setVisible(`${name}-card`, part.length > 0);
  }
  fill('approval-terms', terms);
  fill('approval-technical', technical);
  fill('approval-document', detail.document);
  fill('approval-digest', toHex(challenge));
  const layout = layoutOf(checked);
  element('approval-text', HTMLElement).append(...LAYOUTS[layout].map((id) => element(id, HTMLElement)));
  setVisible('to-reject', layout === 'release');
}

function layoutOf({ detail, request }: CheckedRequest): keyof typeof LAYOUTS {
  const { operation, onBehalfOf, bound, content } = request;
  // A policy change starts with its reason, whoever asks.
  if (operation === 'policy.activate') return 'workload';
  if (!detail.source || onBehalfOf !== undefined) return 'workload';
  if (bound === undefined) return 'run';
  return ['manifest', 'any', 'not-shown'].includes(content.kind) ? 'release' : 'run';
}

function drawContent(checked: CheckedRequest): void {
  const { request, detail, attachment, bareDigest } = checked;
  fill('approval-requester', ...requesterPart(request, detail.why, attachment.bytes));
  fill('approval-content', ...attachedPart(checked), ...contentPart(request, bareDigest));
  setVisible('content-card', request.content.kind !== 'any');
}

function attachedPart({
  detail,
  request,
  attachment: { bytes, problem },
}: CheckedRequest): (Node | string)[] {
  if (problem !== undefined) return [node('p', isLive(detail) ? 'alert' : 'small', problem)];
  if (bytes === undefined) return [];
  const { content, operation } = request;
  const isList = content.kind === 'manifest';
  const save = document.createElement('a');
  save.textContent = isList ? 'Save the list' : 'Save the content';
  save.download = `content-of-${detail.id}.${isList ? 'txt' : 'bin'}`;
  URL.revokeObjectURL(savedUrl);
  savedUrl = URL.createObjectURL(new Blob([bytes], { type: 'application/octet-stream' }));
  save.href = savedUrl;
  return [
    ...(isList ? manifestPart(bytes, content.files) : attachmentPart(bytes, operation)),
    node('p', 'small', `${bytes.length} bytes; the SHA-256 matches the digest in the request. `, save),
  ];
}

function drawState({ detail, request }: CheckedRequest, isKnown: boolean): void {
  const { whyNot, canApprove, fillsNoSeat, waitsUntil } = detail;
  fill('approval-status', ...statusOf({ ...detail, notAfter: request.notAfter }, isKnown));
  fill('earlier-rejections', ...rejectionsPart(detail));
  fill('cannot-approve', whyNot ? `Your approval would not count: ${whyNot}.` : '');
  setVisible('cannot-approve', Boolean(whyNot));
  setVisible('no-seat', canApprove && fillsNoSeat === true);
  fill('waiting', waitsUntil ? waitText(waitsUntil) : '');
  setVisible('waiting', Boolean(waitsUntil) && isKnown);
  fill(
    'approval-background',
    detail.isEmergency
      ? node('p', 'alert', 'This is an emergency rule. Each use is flagged in the audit log.')
      : '',
    fields([
      ['Rule description', detail.ruleDescription || 'The current policy does not describe this rule.'],
    ]),
  );
  fill('approval-votes', ...(isKnown ? votesPart(detail) : [node('p', 'small', 'Not known.')]));
}

/** A rejection of the same request fills the top of the screen. Those of similar ones are folded. */
function rejectionsPart({ earlierRejections, moreRejections, requester }: ApprovalDetail): (Node | string)[] {
  const partsOf = (isSame: boolean): HTMLElement[] =>
    earlierRejections.filter((one) => one.isSame === isSame).map((one) => rejectionPart(one, requester));
  const same = partsOf(true);
  const similar = partsOf(false);
  const last = similar.length > 0 ? similar : same;
  if (moreRejections > 0) last.push(node('p', 'small', `Rejections that are not shown: ${moreRejections}.`));
  const heading = node('h2', '', 'The same request was rejected before');
  const summary = node('summary', '', 'Rejections of similar requests');
  return [
    same.length > 0 ? node('section', 'card repeated', heading, ...same) : '',
    similar.length > 0 ? node('details', '', summary, ...similar) : '',
  ];
}

function rejectionPart(rejection: EarlierRejection, presentRequester: string): HTMLElement {
  const { id, by, at, reason, requester } = rejection;
  return fields(
    [
      ['Because', reason],
      ['Rejected by', node('span', '', `${by}, `, linkTo(id, '', localTime(at)))],
      requester !== presentRequester && ['Asked by', identity(requester)],
    ],
    'fields rejection',
  );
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

/** Shows the buttons that the broker would accept from this approver. */
function drawChoices({ detail }: CheckedRequest, certainty: Certainty): void {
  const offersApproval = detail.canApprove && detail.vote === 'none';
  setVisible('decision', offersApproval);
  setUsable('approve', certainty === 'current');
  setVisible('unconfirmed', certainty === 'unknown');
  setVisible('repeat-warning', detail.rejectedBefore === 'same');
  setVisible('reject-form', detail.canReject);
  // Stopping a request is safe in any state, so it does not wait for a refresh.
  setUsable('reject', !isRejecting(detail.id));
  fill('reason-label', `${offersApproval ? 'Or reject' : 'Reject'} it permanently. Reason:`);
  assignReasonBox(detail);
  fill('closed', isLive(detail) ? '' : `This request is closed (${detail.state}).`);
}
