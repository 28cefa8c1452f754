/** Changes the PIN with a single C_SetPIN and records the outcome in a receipt file. */

import fs from 'node:fs';
import { AdapterError } from '../../adapter.ts';
import { runUninterrupted } from '../../processes/child-side.ts';
import { type PinReceipt, RECEIPT_BYTES, type WorkerStart } from '../../protocol/worker-frames.ts';
import { ckr } from '../cryptoki/ckr.ts';
import { CkrError, type Cryptoki, type SlotHandle } from '../cryptoki/cryptoki.ts';
import { Pin, PinError } from './login.ts';
import { openForObjects } from './token-access.ts';

/** These guarantee an unchanged PIN (PKCS#11 2.40, section 5.5). After any other failure the outcome is unknown. */
const REFUSALS: ReadonlySet<number> = new Set(
  [
    'CKR_PIN_INVALID',
    'CKR_PIN_LEN_RANGE',
    'CKR_PIN_INCORRECT',
    'CKR_PIN_LOCKED',
    'CKR_ARGUMENTS_BAD',
    'CKR_FUNCTION_NOT_SUPPORTED',
    'CKR_SESSION_READ_ONLY',
    'CKR_TOKEN_WRITE_PROTECTED',
  ].map(ckr),
);

export type PinChange = (cryptoki: Cryptoki, slot: SlotHandle) => void;

/**
 * Call before dropping privileges. The change completes even if the broker dies, and the next broker learns the valid
 * PIN from the receipt without using up a PIN retry. @throws PinError
 */
export function preparePinChange(current: Pin, order: NonNullable<WorkerStart['change']>): PinChange {
  const [old, next] = [current.copy(), Pin.read(order.next)];
  if (old.equals(next)) throw new PinError('the next PIN is the same as the current one');
  // Use O_SYNC, because Node's permission model forbids fsync. Writing in place needs no free disk space.
  const receipt = fs.openSync(order.receipt, fs.constants.O_WRONLY | fs.constants.O_SYNC);
  const note = (what: PinReceipt): void =>
    void fs.writeSync(receipt, `${what} ${process.pid}`.padEnd(RECEIPT_BYTES), 0);
  return (cryptoki, slot) => {
    const session = openForObjects(cryptoki, slot);
    runUninterrupted(() => {
      note('begun');
      try {
        old.use((from) => next.use((to) => cryptoki.setPin(session, from, to)));
      } catch (error) {
        if (!(error instanceof CkrError && REFUSALS.has(error.ckr))) throw error;
        note('refused');
        throw new AdapterError('REQUEST_INVALID', `the token refused the next PIN: ${error.message}`, {
          performed: 'no',
        });
      }
      note('changed');
    });
  };
}
