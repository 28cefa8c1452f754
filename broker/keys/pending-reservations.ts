/** Stores the AES-GCM blocks that a member reserved without the database, until the cluster has counted them. */

import type { z } from 'zod';
import { SerialWork } from '../base/serial-work.ts';
import { replaceFile } from '../common/fs/replace-file.ts';
import { loadStateFileSync } from '../common/state-files/load.ts';
import { statePath } from '../common/state-files/names.ts';
import type { PENDING_ENCRYPTIONS } from '../common/state-files/schemas.ts';
import { STATE_FILES } from '../common/state-files/table.ts';
import type { Log } from '../common/telemetry/log.ts';

export type EncryptionBlock = z.infer<typeof PENDING_ENCRYPTIONS>[number];

/** A crash can count a block twice, but never leaves a used block uncounted. */
export class PendingReservations {
  readonly #file: string;
  readonly #log: Log;
  readonly #writes = new SerialWork();
  readonly #blocks: Set<EncryptionBlock>;
  readonly #isDamaged: boolean;
  #isSending = false;

  constructor(stateDirectory: string, log: Log) {
    this.#file = statePath(stateDirectory, 'pendingEncryptions');
    this.#log = log;
    const stored = loadStateFileSync(STATE_FILES.pendingEncryptions, this.#file, { log });
    this.#isDamaged = stored === 'unknown';
    this.#blocks = new Set(stored === 'unknown' ? [] : stored);
  }

  /** Returns true once the block is durable, and false if it cannot be stored or its version would exceed `limit`. */
  async add(block: EncryptionBlock, limit: number): Promise<boolean> {
    if (this.#isDamaged) return false;
    if (this.#total(block) + block.count > limit) return false;
    this.#blocks.add(block);
    if (await this.#store()) return true;
    this.#blocks.delete(block);
    return false;
  }

  /** Forgets each block for which `count` resolves. Never rejects. */
  async send(count: (block: EncryptionBlock) => Promise<unknown>): Promise<void> {
    if (this.#isSending || this.#blocks.size === 0) return;
    this.#isSending = true;
    const sending = [...this.#blocks].map(async (block) => {
      await count(block);
      this.#blocks.delete(block);
    });
    const outcomes = await Promise.allSettled(sending);
    if (outcomes.some(({ status }) => status === 'fulfilled')) await this.#store();
    this.#isSending = false;
  }

  #total({ name, version }: EncryptionBlock): number {
    return [...this.#blocks]
      .filter((block) => block.name === name && block.version === version)
      .reduce((sum, { count }) => sum + count, 0);
  }

  async #store(): Promise<boolean> {
    const write = () =>
      replaceFile(this.#file, `${JSON.stringify([...this.#blocks])}\n`, { throughLink: false });
    try {
      return await this.#writes.enqueue(write);
    } catch (error) {
      this.#log('warn', `${STATE_FILES.pendingEncryptions.name} cannot be written`, { error: String(error) });
      return false;
    }
  }
}
