/**
 * Keeps the page on the request or list that its address names, in the broker's current state.
 *
 * Invariants:
 * - A visit lasts from one change of address or sign-in to the next. Its end clears the screen and aborts its signal.
 * - One read runs at a time. The answer to a superseded read is dropped.
 * - `shownRequest` is the only source of a request to vote on, and never returns one that the address does not name.
 */

import type { ApprovalList } from '../../../proto/page-calls.ts';
import { drawBallots, isUnanswered } from './ballots.ts';
import { type CheckedRequest, readRequest } from './checked-request.ts';
import { clearList, drawList } from './list-view.ts';
import { type Certainty, clearRequest, drawRequest } from './request-view.ts';
import { sentenceOf, show, showMessage, showProblem } from './screen.ts';
import { addressedId, call, setSignedIn, signedIn } from './session.ts';
import { isRefusal, Refused } from './wire.ts';

const REQUEST_REFRESH_MS = 5000;
/** The list has no button to vote with, and costs the broker a search. */
const LIST_REFRESH_MS = 60_000;

interface Visit {
  /** The request's id, or empty for the list. */
  readonly id: string;
  readonly controller: AbortController;
  certainty: Certainty;
  request?: CheckedRequest | undefined;
  list?: ApprovalList;
}

export interface ShownRequest extends CheckedRequest {
  readonly mayApprove: boolean;
  /** Aborts when the visit ends. */
  readonly signal: AbortSignal;
  /** False once the address has changed, even if the browser has not yet reported that. */
  isAddressed(): boolean;
}

/** Undefined on the sign-in screen, where a late refusal of a read would clear the cookie of a new sign-in. */
let visit: Visit | undefined;
let reading: AbortController | undefined;
let timer: number | undefined;

/** Starts a visit to the address. Notifications link to a request by the fragment, which survives sign-in. */
export function navigate(): void {
  endVisit();
  visit = { id: addressedId(), controller: new AbortController(), certainty: 'checking' };
  show('loading');
  refresh('checking');
}

export function leaveAddress(): void {
  history.replaceState(null, '', '/');
}

export function showList(): void {
  leaveAddress();
  navigate();
}

export function showSignIn(): void {
  const wasSignedIn = signedIn() !== undefined;
  endVisit();
  setSignedIn(undefined);
  show('sign-in');
  drawBallots();
  if (wasSignedIn) showMessage('Your sign-in has ended. Sign in with your passkey.');
}

function endVisit(): void {
  stopReading();
  visit?.controller.abort();
  visit = undefined;
  clearRequest();
  clearList();
  showProblem('');
}

export function shownRequest(): ShownRequest | undefined {
  const own = visit;
  if (own?.request === undefined || !isCurrent(own)) return undefined;
  return {
    ...own.request,
    mayApprove: certaintyOf(own) === 'current',
    signal: own.controller.signal,
    isAddressed: () => isCurrent(own),
  };
}

function isCurrent(own: Visit): boolean {
  return own === visit && own.id === addressedId();
}

/** Reads the state again, and treats what the page shows as `certainty` until the broker answers. */
export function refresh(certainty: Exclude<Certainty, 'current'>): void {
  stopReading();
  if (visit !== undefined && visit.certainty !== 'unknown') visit.certainty = certainty;
  draw();
  refreshIfQuiet();
}

/** Lets a read that is under way finish, so that a slow network still gets an answer. */
export function refreshIfQuiet(): void {
  if (visit === undefined || reading !== undefined || document.hidden) return;
  clearTimeout(timer);
  reading = new AbortController();
  void read(visit, reading.signal);
}

function stopReading(): void {
  clearTimeout(timer);
  reading?.abort();
  reading = undefined;
}

async function read(own: Visit, signal: AbortSignal): Promise<void> {
  const isWanted = (): boolean => !signal.aborted && isCurrent(own);
  try {
    const answer =
      own.id === ''
        ? await call<ApprovalList>('approvals', {}, signal)
        : await readRequest(own.id, own.request, signal);
    if (isWanted()) accept(own, answer);
  } catch (error) {
    if (isWanted()) fail(own, error);
  }
  if (signal.aborted) return;
  reading = undefined;
  const isSettledList = own.id === '' && own.certainty === 'current';
  timer = setTimeout(refreshIfQuiet, isSettledList ? LIST_REFRESH_MS : REQUEST_REFRESH_MS);
}

function accept(own: Visit, answer: ApprovalList | CheckedRequest): void {
  if ('detail' in answer) own.request = answer;
  else own.list = answer;
  // Another tab may have signed in as somebody else.
  setSignedIn('detail' in answer ? answer.detail : answer);
  own.certainty = 'current';
  showProblem('');
  draw();
  show(own.id === '' ? 'list' : 'approval');
}

function fail(own: Visit, error: unknown): void {
  if (isRefusal(error, 'signed-out')) {
    showSignIn();
    return;
  }
  if (own.id !== '' && isRefusal(error, 'not-found', 'request-invalid')) {
    showList();
    showMessage('The request in your link does not exist or you may not see it.');
    return;
  }
  own.certainty = 'unknown';
  if (error instanceof Refused) {
    showProblem(`${sentenceOf(error)} This page does not know the current state, and keeps trying.`);
    draw();
    return;
  }
  // Nothing can be signed if a check or the rendering fails.
  own.request = undefined;
  clearRequest();
  show('loading');
  showProblem(sentenceOf(error));
}

export function draw(): void {
  drawBallots();
  if (visit?.request !== undefined) drawRequest(visit.request, certaintyOf(visit));
  if (visit?.list !== undefined) drawList(visit.list, visit.certainty !== 'unknown');
}

/** A vote that is under way can change the state at any moment. */
function certaintyOf({ id, certainty }: Visit): Certainty {
  if (certainty === 'current' && isUnanswered(id)) return 'checking';
  return certainty;
}
