/** Initialises a token in a free slot of a software module. */

import { CKF, CKU } from '../cryptoki/constants.ts';
import { Cryptoki, CryptokiError, type SlotHandle } from '../cryptoki/cryptoki.ts';
import { openForObjects } from '../sessions/token-access.ts';

/**
 * For development and tests; real HSMs use a key ceremony with the vendor's tools. Never touches an initialised slot.
 * The label must be unused, because tokens are looked up by label.
 */
export function initialiseToken(request: {
  readonly module: string;
  readonly label: string;
  readonly soPin: string;
  readonly pin: string;
}): { readonly serial: string; readonly label: string } {
  const { label, soPin, pin } = request;
  const cryptoki = Cryptoki.load(request.module);
  cryptoki.initialize();
  try {
    const slots = cryptoki.slots(true).map((slot) => ({ slot, info: cryptoki.tokenInfo(slot) }));
    const isInitialised = (flags: number) => (flags & CKF.TOKEN_INITIALIZED) !== 0;
    if (slots.some(({ info }) => isInitialised(info.flags) && info.label === label)) {
      throw new CryptokiError(`there is a token with label "${label}" already`);
    }
    const free = slots.find(({ info }) => !isInitialised(info.flags));
    if (free === undefined) throw new CryptokiError('the module has no free slot');
    cryptoki.initToken(free.slot, soPin, label);
    const made = setUserPin(cryptoki, label, soPin, pin);
    return { serial: cryptoki.tokenInfo(made).serial, label };
  } finally {
    cryptoki.finalize();
  }
}

function setUserPin(cryptoki: Cryptoki, label: string, soPin: string, pin: string): SlotHandle {
  // C_InitToken may have renumbered the slot.
  const slot = cryptoki.slots(true).find((each) => {
    const { flags, label: found } = cryptoki.tokenInfo(each);
    return (flags & CKF.TOKEN_INITIALIZED) !== 0 && found === label;
  });
  if (slot === undefined) throw new CryptokiError(`cannot find the new token "${label}"`);
  const session = openForObjects(cryptoki, slot);
  try {
    cryptoki.login(session, CKU.SO, soPin);
    cryptoki.initPin(session, pin);
    cryptoki.logout(session);
  } finally {
    cryptoki.closeSession(session);
  }
  return slot;
}
