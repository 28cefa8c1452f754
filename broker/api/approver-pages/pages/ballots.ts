/** Holds the approvals and rejections that this page has sent, and shows what became of each, at any address. */

import { node } from './request.ts';
import { fill, linkTo } from './screen.ts';
import { addressedId, latestApprover } from './session.ts';

export interface Ballot {
  readonly kind: 'approval' | 'rejection';
  /** The request's id. */
  readonly id: string;
  readonly approver: string;
  /** `unknown`: the answer was lost. `absent`: the broker has no record of it, but it may still be on its way. */
  phase: 'sending' | 'unknown' | 'absent' | 'settled';
  text: string;
}

let ballots: readonly Ballot[] = [];

/** A second attempt replaces the first. */
export function addBallot(ballot: Ballot): void {
  const isReplaced = ({ kind, id, approver }: Ballot): boolean =>
    kind === ballot.kind && id === ballot.id && approver === ballot.approver;
  ballots = [...ballots.filter((old) => !isReplaced(old)), ballot];
}

export function isWatched(ballot: Ballot): boolean {
  return ballots.includes(ballot) && ballot.phase !== 'settled';
}

/** True if the broker has not yet said whether it has this approver's ballot on the request. */
export function isUnanswered(id: string): boolean {
  return ownBallots().some((ballot) => ballot.id === id && ['sending', 'unknown'].includes(ballot.phase));
}

export function isRejecting(id: string): boolean {
  return ownBallots().some((one) => one.id === id && one.kind === 'rejection' && one.phase === 'sending');
}

export function dismissSettledBallots(): void {
  ballots = ballots.filter(({ phase }) => phase !== 'settled');
}

export function drawBallots(): void {
  fill('ballots', ...ownBallots().map(noticeOf));
}

function ownBallots(): readonly Ballot[] {
  return ballots.filter(({ approver }) => approver === latestApprover());
}

function noticeOf({ id, text }: Ballot): HTMLElement {
  const addressed = addressedId();
  if (id === addressed) return node('p', 'notice', text);
  const subject = addressed === '' ? '' : node('strong', '', 'About another request: ');
  return node('p', 'notice', subject, text, ' ', linkTo(id, '', 'Show that request'));
}
