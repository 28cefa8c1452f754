/** Keeps the latest checkpoint with a quorum of cosignatures, in memory and in the log directory. */

import { SerialWork } from '../../base/serial-work.ts';
import type { SignedCheckpoint } from '../publish/publisher.ts';
import type { LogReader } from '../reader/log-reader.ts';
import { parseTreeHead } from '../tlog/checkpoint.ts';
import { TlogError } from '../tlog/hash.ts';
import { parseNote } from '../tlog/note.ts';
import { verifyConsistency } from '../tlog/proof.ts';
import { WITNESSED } from '../tlog/witness/cosignature.ts';
import type { WitnessPolicy } from '../tlog/witness/policy.ts';
import { checkWitnesses } from '../tlog/witness/quorum.ts';
import { AtomicFileWriter } from '../write/atomic-files.ts';
import { readIfPresent, type Storage } from '../write/storage.ts';

export class WitnessedFile {
  readonly #storage: Storage;
  readonly #warn: (message: string, error: unknown) => void;
  #checkpoint: SignedCheckpoint | undefined;
  #onDisk: SignedCheckpoint | undefined;
  readonly #writes = new SerialWork();

  constructor(storage: Storage, warn: (message: string, error: unknown) => void) {
    this.#storage = storage;
    this.#warn = warn;
  }

  get checkpoint(): SignedCheckpoint | undefined {
    return this.#checkpoint;
  }

  get written(): Promise<void> {
    return this.#writes.settled();
  }

  /** Loads the checkpoint from a previous run, if it meets this policy's quorum and the log is consistent with it. */
  async load(policy: WitnessPolicy, log: Pick<LogReader, 'getCheckpoint' | 'getProof'>): Promise<void> {
    try {
      const bytes = await readIfPresent(this.#storage, WITNESSED);
      const signed = await log.getCheckpoint();
      if (bytes === undefined || signed === undefined) return;
      const note = Buffer.from(bytes).toString();
      if (!checkWitnesses(note, policy).isWitnessed) return;
      const from = parseTreeHead(parseNote(note).text);
      const to = parseTreeHead(parseNote(signed.note).text);
      const { hashes } = await log.getProof({ fromSize: from.treeSize }, to.treeSize);
      if (!verifyConsistency(from.treeSize, to.treeSize, from.rootHash, to.rootHash, hashes))
        throw new TlogError('the log does not extend it');
      this.#checkpoint = { note, treeSize: from.treeSize };
    } catch (error) {
      this.#warn('the witnessed checkpoint on disk is not used', error);
    }
  }

  /** Ignores a tree smaller than the current one. Never rejects, because witnesses can cosign again. */
  keep(checkpoint: SignedCheckpoint): Promise<void> {
    if (checkpoint.treeSize < (this.#checkpoint?.treeSize ?? 0)) return this.written;
    this.#checkpoint = checkpoint;
    return this.#writes
      .enqueue(() => this.#write())
      .catch((error: unknown) => this.#warn('the witnessed checkpoint cannot be written', error));
  }

  async #write(): Promise<void> {
    const checkpoint = this.#checkpoint;
    if (checkpoint === undefined || checkpoint === this.#onDisk) return;
    await new AtomicFileWriter(this.#storage).write([
      { path: WITNESSED, bytes: Buffer.from(checkpoint.note) },
    ]);
    this.#onDisk = checkpoint;
  }
}
