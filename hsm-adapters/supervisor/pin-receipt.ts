/** The broker's side of the file in which a worker notes how far its C_SetPIN came. It holds a word and a process id, no PIN. */

import { open } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { OUTLIVE_MS } from '../processes/child-side.ts';
import { PIN_RECEIPTS, type PinReceipt, RECEIPT_BYTES } from '../protocol/worker-frames.ts';

export const BLANK_RECEIPT: string = ('unsent' satisfies PinReceipt).padEnd(RECEIPT_BYTES);
const LOOK_MS = 50;

/** Waits for a worker of an earlier broker that is still in the call. `begun`: nobody knows, also without a receipt. */
export async function readReceipt(file: string): Promise<PinReceipt> {
  for (const until = performance.now() + OUTLIVE_MS; performance.now() < until; await sleep(LOOK_MS)) {
    const { word, pid } = await look(file);
    if (word !== 'begun' || !isRunning(pid)) break;
  }
  return (await look(file)).word;
}

async function look(file: string): Promise<{ readonly word: PinReceipt; readonly pid: number }> {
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
