/** Stores the AES-GCM blocks that a member reserved without the database, until the cluster has counted them. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { isFileMissing, replaceFile } from '../common/fs/replace-file.ts';
import { SerialWork } from '../common/serial-work.ts';
import type { Log } from '../common/telemetry/log.ts';

/** A file and not a table, so that the previous release can still open the state database. */
const FILE = 'pending-encryptions.json';
const BLOCKS = z.array(z.object({ name: z.string(), version: z.int(), count: z.int().positive() }));
export type EncryptionBlock = z.infer<typeof BLOCKS>[number];

/** A crash can count a block twice, but never leaves a used block uncounted. */
export class PendingReservations {
  readonly #file: string;
  readonly #log: Log;
  readonly #writes = new SerialWork();
  readonly #blocks = new Set<EncryptionBlock>();
  readonly #isDamaged: boolean = false;
  #isSending = false;

  constructor(stateDirectory: string, log: Log) {
    this.#file = join(stateDirectory, FILE);
    this.#log = log;
    try {
      this.#blocks = new Set(BLOCKS.parse(JSON.parse(readFileSync(this.#file, 'utf8'))));
    } catch (error) {
      if (isFileMissing(error)) return;
      this.#isDamaged = true;
      log(
        'warn',
        `${FILE} cannot be read, so a start without the database allows no encryption: delete the file, and restart`,
        { error: String(error) },
      );
    }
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
      this.#log('warn', `${FILE} cannot be written`, { error: String(error) });
      return false;
    }
  }
}
