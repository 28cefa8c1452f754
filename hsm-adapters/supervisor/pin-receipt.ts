/** Reads the receipt in which a worker records the progress of C_SetPIN. It never contains a PIN. */

import { open } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { MAX_ORPHAN_MS } from '../processes/child-side.ts';
import { PIN_RECEIPTS, type PinReceipt, RECEIPT_BYTES } from '../protocol/worker-frames.ts';

export const BLANK_RECEIPT: string = ('unsent' satisfies PinReceipt).padEnd(RECEIPT_BYTES);
const POLL_MS = 50;

/** Waits for a worker that is still inside C_SetPIN. `begun` means an unknown outcome or a missing file. */
export async function readReceipt(file: string): Promise<PinReceipt> {
  for (const until = performance.now() + MAX_ORPHAN_MS; performance.now() < until; await sleep(POLL_MS)) {
    const { word, pid } = await readOnce(file);
    if (word !== 'begun' || !isRunning(pid)) break;
  }
  return (await readOnce(file)).word;
}

async function readOnce(file: string): Promise<{ readonly word: PinReceipt; readonly pid: number }> {
  try {
    await using handle = await open(file);
    const [word, pid] = (await handle.read(Buffer.alloc(RECEIPT_BYTES))).buffer.toString().split(' ');
    return { word: PIN_RECEIPTS.find((known) => known === word) ?? 'begun', pid: Number(pid) };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    return { word: 'begun', pid: 0 };
  }
}

function isRunning(pid: number): boolean {
  try {
    return pid > 0 && process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}
