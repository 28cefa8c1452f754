/** Approves or rejects the request in the address, and finds out what the broker recorded if its answer is lost. */

import type { ApprovalDetail, PasskeyAssertion, SignedIn, VoteResult } from '../../../proto/page-calls.ts';
import { addBallot, type Ballot, isRejecting, isWatched } from './ballots.ts';
import { draw, refresh, type ShownRequest, showList, shownRequest, showSignIn } from './navigation.ts';
import { getAssertion } from './passkey.ts';
import { typedReason } from './reason-box.ts';
import { revealNotices, sentenceOf } from './screen.ts';
import { addressedId, call, signedIn } from './session.ts';
import { isLive, waitText } from './status.ts';
import { isRefusal, Refused } from './wire.ts';

const LOOK_UP_MS = 5000;
const CALLS = { approval: 'approve', rejection: 'reject' } as const;

/** The signal of the visit whose passkey prompt is open. */
let prompting: AbortSignal | undefined;

export async function approve(): Promise<void> {
  const shown = shownRequest();
  if (shown === undefined || !shown.mayApprove || shown.signal === prompting) return;
  const { proof } = shown.attachment;
  if (shown.detail.hasAttachment && proof === '') {
    throw new Error('The content is missing or does not match its digest, so you cannot approve.');
  }
  const assertion = await prompt(shown);
  if (assertion !== undefined) return send(shown, 'approval', { contentProof: proof, ...assertion });
  const text = 'Your approval was not sent, because the page changed while it asked for your passkey.';
  addBallot({ ...ballotOf(shown, 'approval'), phase: 'settled', text });
  draw();
}

/** Returns undefined if the page left the request while the prompt was open. */
async function prompt(shown: ShownRequest): Promise<PasskeyAssertion | undefined> {
  const { challenge, detail, signal } = shown;
  prompting = signal;
  try {
    const assertion = await getAssertion(challenge, detail.credentialIds, signal);
    return shown.isAddressed() ? assertion : undefined;
  } catch (error) {
    if (shown.isAddressed()) throw error;
    return undefined;
  } finally {
    if (prompting === signal) prompting = undefined;
  }
}

export async function reject(): Promise<void> {
  const shown = shownRequest();
  if (shown === undefined || isRejecting(shown.detail.id)) return;
  await send(shown, 'rejection', { reason: typedReason() });
}

function ballotOf({ detail: { id, approver } }: ShownRequest, kind: Ballot['kind']): Ballot {
  return { kind, id, approver, phase: 'sending', text: `Sending your ${kind}…` };
}

/** The call outlives the visit, because the broker may count the ballot wherever the person goes meanwhile. */
async function send(shown: ShownRequest, kind: Ballot['kind'], body: object): Promise<void> {
  const ballot = ballotOf(shown, kind);
  addBallot(ballot);
  draw();
  revealNotices();
  let result: VoteResult;
  try {
    result = await call<VoteResult>(CALLS[kind], { ...body, id: ballot.id });
  } catch (error) {
    return recover(ballot, error);
  }
  const text = result.outcome ?? recordedText(kind, result);
  update(ballot, 'settled', text, shown.isAddressed() ? showList : reread);
  if (kind === 'approval' && result.state === 'open') await addWhatRemains(ballot);
}

async function addWhatRemains(ballot: Ballot): Promise<void> {
  const detail = await lookUp(ballot);
  if (detail === undefined) return;
  ballot.text = recordedText(ballot.kind, detail);
  draw();
}

async function recover(ballot: Ballot, error: unknown): Promise<void> {
  const { kind } = ballot;
  if (isRefusal(error, 'signed-out')) {
    const kept = kind === 'rejection' ? ' Your reason is kept, so that you can send it again.' : '';
    update(ballot, 'settled', `Your ${kind} failed, because your sign-in had ended.${kept}`, showSignIn);
    return;
  }
  // A broker that is unavailable may have recorded the ballot before it failed.
  if (!(error instanceof Refused) || error.reason === 'unavailable') return watch(ballot, sentenceOf(error));
  update(ballot, 'settled', `Your ${kind} failed. ${sentenceOf(error)}`);
  // An earlier attempt may have arrived first.
  const detail = await lookUp(ballot);
  if (detail === undefined || !isRecorded(ballot, detail)) return;
  ballot.text = `Your earlier ${kind} is recorded, so this one changed nothing. ${sentenceOf(error)}`;
  draw();
}

/** Asks until the broker has the ballot or the request closes: a delayed call can still arrive. */
async function watch(ballot: Ballot, cause: string): Promise<void> {
  const { kind } = ballot;
  const unknown = `It is not known yet whether your ${kind} counted. ${cause} This page keeps checking.`;
  const absent = `Sending your ${kind} failed: the broker has no record of it so far. You can try again.`;
  update(ballot, 'unknown', unknown);
  while (isWatched(ballot)) {
    const detail = await lookUp(ballot);
    if (detail === undefined) update(ballot, 'unknown', unknown);
    else if (isRecorded(ballot, detail)) update(ballot, 'settled', recordedText(kind, detail));
    else if (isLive(detail)) update(ballot, 'absent', absent);
    else update(ballot, 'settled', `Your ${kind} did not count. ${stateText(detail)}`);
    await new Promise((resolve) => setTimeout(resolve, LOOK_UP_MS));
  }
}

function update(ballot: Ballot, phase: Ballot['phase'], text: string, next = reread): void {
  if (ballot.phase === phase) return;
  ballot.phase = phase;
  ballot.text = text;
  next(ballot);
}

/** Whatever the page shows of the request's state may predate a ballot's new phase. */
function reread({ id }: Ballot): void {
  if (['', id].includes(addressedId())) refresh('unknown');
  else draw();
}

/** Returns undefined if the broker does not answer this ballot's approver. */
async function lookUp({ id, approver }: Ballot): Promise<ApprovalDetail | undefined> {
  if (signedIn()?.approver !== approver) return undefined;
  try {
    const detail = await call<ApprovalDetail & SignedIn>('approval', { id });
    return detail.approver === approver ? detail : undefined;
  } catch (error) {
    if (error instanceof Refused) return undefined;
    throw error;
  }
}

function isRecorded({ kind, approver }: Ballot, { vote, votes }: ApprovalDetail): boolean {
  if (kind === 'rejection') return vote === 'reject';
  // A later rejection by the same approver takes the place of the approval in `vote`.
  if (vote === 'reject') return votes.some((one) => one.approver === approver);
  return vote === 'approve';
}

function recordedText(kind: Ballot['kind'], known: VoteResult | ApprovalDetail): string {
  if (kind === 'approval') return `Your approval is recorded. ${stateText(known)}`.trimEnd();
  if ('used' in known && known.used > 0) {
    return `Rejected. Uses already spent: ${known.used} of ${known.uses}.`;
  }
  return 'Rejected.';
}

function stateText(known: VoteResult | ApprovalDetail): string {
  const { state } = known;
  if (state === 'approved') return 'The request is approved.';
  if (state === 'used') return 'The request is approved. It has been used.';
  if (state !== 'open') return `The request is closed (${state}).`;
  if (!('document' in known)) return '';
  if (known.blocked) return `The request cannot be used: ${known.blocked}.`;
  if (known.waitsUntil) return waitText(known.waitsUntil);
  return 'The request needs more approvals.';
}
