/** What a version of a key is used for in each of its states: NIST SP 800-57 part 1 revision 5, section 7. */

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

interface StateUses {
  /** It signs, encrypts, and makes MACs and data keys. */
  readonly makes: boolean;
  /** It verifies and opens what was made before. */
  readonly reads: boolean;
}

export const STATE_USES: Readonly<Record<KeyState, StateUses>> = {
  // Its public half is handed out, so that verifiers have it before the first signature.
  'pre-activation': { makes: false, reads: false },
  active: { makes: true, reads: true },
  suspended: { makes: false, reads: false },
  deactivated: { makes: false, reads: true },
  // Somebody else may have it, and an operator said that what it has encrypted is opened all the same.
  'compromised-decrypts': { makes: false, reads: true },
  compromised: { makes: false, reads: false },
  // Whoever still needs it finds out while it can be taken back.
  'destroy-scheduled': { makes: false, reads: false },
  // On some of its tokens it is no more.
  destroying: { makes: false, reads: false },
  destroyed: { makes: false, reads: false },
};

/** In use, or about to be. */
export function isInService(state: KeyState): boolean {
  return state === 'active' || state === 'pre-activation';
}

/** For good: no token is looked at for it any more, but to destroy it there. */
export function isGivenUp(state: KeyState): boolean {
  return state === 'destroying' || state === 'destroyed';
}

/** Verifiers are to forget it. */
export function isWithdrawn(state: KeyState): boolean {
  return isCompromised(state) || state === 'destroy-scheduled' || isGivenUp(state);
}

/** Somebody else may have it. */
export function isCompromised(state: KeyState): boolean {
  return state === 'compromised' || state === 'compromised-decrypts';
}
