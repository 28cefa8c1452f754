/** Holds who is signed in and which request the address names, and makes the page's calls. */

import type { PageCallName, SignedIn } from '../../../proto/page-calls.ts';
import { callApi, element } from './wire.ts';

let current: SignedIn | undefined;
let latest = '';
/** Loading the page counts as input. */
let hasInput = true;

export function signedIn(): SignedIn | undefined {
  return current;
}

/** Returns who is signed in, or on the sign-in screen who last was. */
export function latestApprover(): string {
  return latest;
}

export function setSignedIn(person: SignedIn | undefined): void {
  current = person;
  latest = person?.approver ?? latest;
  element('person', HTMLElement).hidden = person === undefined;
  element('person-name', HTMLElement).textContent = person?.approver ?? '';
}

/** Returns the id in the address, or an empty string if the address names the list. */
export function addressedId(): string {
  // Mail and chat programs append their own parameters, and a sentence its punctuation.
  const [id = ''] = location.hash.slice(1).split(/\W/, 1);
  return id === 'open' ? '' : id;
}

export function noteInput(): void {
  hasInput = true;
}

/** Marks a call as idle if no input preceded it, so that the page's own refreshing keeps no sign-in alive. */
export function call<T>(name: PageCallName, body: object, signal?: AbortSignal): Promise<T> {
  const isIdle = !hasInput;
  hasInput = false;
  return callApi<T>(name, { ...body, isIdle }, signal);
}
