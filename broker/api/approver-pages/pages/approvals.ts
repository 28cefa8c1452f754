/**
 * Connects the events of the approvals page, where approvers sign in, review requests and approve or reject them.
 *
 * The broker makes every decision. The page renders the request and computes the WebAuthn challenge from the same
 * document, so a passkey signs what the page shows. A compromised control gateway can still serve a fake page.
 */

import type { SignedIn, SignInChallenge } from '../../../proto/page-calls.ts';
import { dismissSettledBallots } from './ballots.ts';
import { leaveAddress, navigate, refresh, refreshIfQuiet, showSignIn } from './navigation.ts';
import { getAssertion } from './passkey.ts';
import { onReasonInput } from './reason-box.ts';
import { sentenceOf, showMessage } from './screen.ts';
import { call, noteInput, setSignedIn } from './session.ts';
import { approve, reject } from './voting.ts';
import { element, fromBase64 } from './wire.ts';

async function signIn(): Promise<void> {
  const { challenge } = await call<SignInChallenge>('sign-in-challenge', {});
  setSignedIn(await call<SignedIn>('sign-in', await getAssertion(fromBase64(challenge), [])));
  navigate();
}

async function signOut(): Promise<void> {
  try {
    await call('sign-out', {});
  } catch (cause) {
    refresh('checking');
    throw new Error(`You may still be signed in. ${sentenceOf(cause)}`, { cause });
  }
  leaveAddress();
  dismissSettledBallots();
  showSignIn();
  showMessage('Signed out.');
}

/** Runs what a person asked for, and shows why it failed. */
async function run(work: () => Promise<void> | void): Promise<void> {
  showMessage('');
  try {
    await work();
  } catch (error) {
    showMessage(sentenceOf(error));
  }
}

/** Disables the button while its work runs. */
function onClick(id: string, work: () => Promise<void>): void {
  const button = element(id, HTMLButtonElement);
  button.addEventListener('click', async () => {
    button.disabled = true;
    await run(work);
    button.disabled = false;
  });
}

onClick('sign-in', signIn);
onClick('sign-out', signOut);
element('refresh', HTMLElement).addEventListener('click', () => run(() => refresh('checking')));
element('approve', HTMLElement).addEventListener('click', () => run(approve));
element('to-reject', HTMLElement).addEventListener('click', () => element('reason', HTMLElement).focus());
element('reason', HTMLElement).addEventListener('input', onReasonInput);
element('reject-form', HTMLElement).addEventListener('submit', (event) => {
  event.preventDefault();
  void run(reject);
});

for (const type of ['click', 'input', 'keydown', 'pointerdown', 'wheel', 'hashchange']) {
  window.addEventListener(type, noteInput, { capture: true, passive: true });
}
window.addEventListener('hashchange', () => {
  showMessage('');
  dismissSettledBallots();
  navigate();
});
// A hidden or cached page is not refreshed, so what it shows counts again only after the broker's next answer.
document.addEventListener('visibilitychange', () => refresh('checking'));
window.addEventListener('pageshow', ({ persisted }) => {
  if (persisted) refresh('checking');
});
window.addEventListener('focus', refreshIfQuiet);
window.addEventListener('online', refreshIfQuiet);

navigate();
