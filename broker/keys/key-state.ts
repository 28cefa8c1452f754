/** Defines the key version states of NIST SP 800-57 part 1 revision 5, section 7, and what each state allows. */

import { isRetired, isSuspendedDeactivated, type StateTime } from '../state/tables/key-rows.ts';

export type KeyState =
  | 'pre-activation'
  | 'active'
  | 'suspended'
  | 'deactivated'
  | 'compromised-decrypts'
  | 'compromised'
  | 'destroy-scheduled'
  | 'destroying'
  | 'destroyed';

type MarkedState = { readonly state: KeyState } & Pick<StateTime, 'stateMark'>;

interface StateUses {
  /** May sign, encrypt, and generate MACs and data keys. */
  readonly makes: boolean;
  /** May verify and decrypt. */
  readonly reads: boolean;
}

export const STATE_USES: Readonly<Record<KeyState, StateUses>> = {
  // The public key is published, so that verifiers have it before the first signature.
  'pre-activation': { makes: false, reads: false },
  active: { makes: true, reads: true },
  suspended: { makes: false, reads: false },
  deactivated: { makes: false, reads: true },
  // Compromised, but an operator has allowed decryption.
  'compromised-decrypts': { makes: false, reads: true },
  compromised: { makes: false, reads: false },
  // Disabled, so that remaining users fail while the destruction can still be cancelled.
  'destroy-scheduled': { makes: false, reads: false },
  // May already be gone from some of its tokens.
  destroying: { makes: false, reads: false },
  destroyed: { makes: false, reads: false },
};

/** True if the version is active or awaiting activation. */
export function isInService(state: KeyState): boolean {
  return state === 'active' || state === 'pre-activation';
}

/** True if the version is permanently out of use. Tokens are searched for it only to destroy it. */
export function isDestroyedOrDestroying(state: KeyState): boolean {
  return state === 'destroying' || state === 'destroyed';
}

/**
 * True if key sets list the version's public key. Verifiers need the next key before it signs, and old keys while their
 * signatures may be valid.
 */
export function isPublished(version: MarkedState): boolean {
  if (version.state === 'suspended') return false;
  if (isRetired(version)) return false;
  return !isWithdrawn(version.state);
}

/** Returns the version's state, or the one that its suspension interrupts. */
export function unsuspendedState(version: MarkedState): KeyState {
  if (version.state !== 'suspended') return version.state;
  return isSuspendedDeactivated(version) ? 'deactivated' : 'active';
}

/** True if the version is given up, which contains a theft. A suspension does not, because it is meant to end. */
export function isWithdrawn(state: KeyState): boolean {
  return isCompromised(state) || state === 'destroy-scheduled' || isDestroyedOrDestroying(state);
}

export function isCompromised(state: KeyState): boolean {
  return state === 'compromised' || state === 'compromised-decrypts';
}

/** True if a request can need the token of a version in this state, now or once it is activated or resumed. */
export function stateNeedsToken(state: KeyState, purpose: string): boolean {
  if (state === 'pre-activation' || state === 'suspended') return true;
  const { makes, reads } = STATE_USES[state];
  // Signature verification needs no token.
  return makes || (reads && purpose !== 'sign');
}
