/** Submits checkpoints to one witness with `add-checkpoint` (c2sp.org/tlog-witness). */

import { messageOf } from '../../base/unknown.ts';
import type { SignedCheckpoint } from '../publish/publisher.ts';
import { parseCount } from '../tlog/hash.ts';
import { formatNote, parseNote } from '../tlog/note.ts';
import { type Cosignature, findCosignature } from '../tlog/witness/cosignature.ts';
import type { Witness } from '../tlog/witness/policy.ts';

/** Sends a request to a witness. The response is untrusted. @throws Error with a printable message */
export type AddCheckpoint = (witness: Witness, request: string) => Promise<{ status: number; body: string }>;

interface ProvableLog {
  /** Number of durable entries. */
  readonly size: number;
  getProof(of: { fromSize: number }, treeSize: number): Promise<{ hashes: Uint8Array[] }>;
}

/** `objected`: the witness has seen an inconsistent tree. `ahead`: only a newer checkpoint can show consistency. */
export type Outcome =
  | ({ readonly kind: 'cosigned' } & Cosignature)
  | { readonly kind: 'objected' | 'ahead' | 'failed'; readonly why: string };

/** One conflict to learn the witness's tree size, and another in case a timed-out request arrives in between. */
const MAX_CONFLICTS = 2;

const REFUSALS: Readonly<Record<number, string>> = {
  403: "it does not know the log's key",
  404: "it does not know the log's origin, or its URL is wrong",
};

export class WitnessClient {
  /** True during a log key rotation if the witness would reject the log after the handover. */
  lacksNextKey = false;
  readonly witness: Witness;
  readonly #log: ProvableLog;
  readonly #send: AddCheckpoint;
  /** Size of the last tree that the witness cosigned. A wrong guess costs one request. */
  #size = 0;

  constructor(witness: Witness, log: ProvableLog, send: AddCheckpoint) {
    this.witness = witness;
    this.#log = log;
    this.#send = send;
  }

  /** Calls must not overlap. Never rejects. */
  async submit(checkpoint: SignedCheckpoint): Promise<Outcome> {
    try {
      return await this.#submit(checkpoint);
    } catch (error) {
      return { kind: 'failed', why: messageOf(error) };
    }
  }

  async #submit(checkpoint: SignedCheckpoint): Promise<Outcome> {
    for (let conflicts = 0; conflicts <= MAX_CONFLICTS; conflicts++) {
      const { status, body } = await this.#request(checkpoint);
      if (status === 200) return this.#cosigned(checkpoint, body);
      const size = status === 409 ? parseCount(body.replace(/\n$/, '')) : undefined;
      // For a different root at the same size, the witness returns 409 with the size that was sent.
      if (this.#size > 0 && (status === 422 || (size === this.#size && size === checkpoint.treeSize)))
        return { kind: 'objected', why: `it has cosigned ${this.#size} entries that are not this log's` };
      if (size === undefined)
        throw new Error(`${REFUSALS[status] ?? 'it rejects the checkpoint'} (HTTP ${status})`);
      if (size > checkpoint.treeSize) {
        const why = `it has cosigned ${size} entries, and this log's checkpoint has ${checkpoint.treeSize}`;
        return { kind: size > this.#log.size ? 'objected' : 'ahead', why };
      }
      this.#size = size;
    }
    throw new Error('it keeps answering with a conflict (HTTP 409)');
  }

  async #request({ note, treeSize }: SignedCheckpoint): ReturnType<AddCheckpoint> {
    const { hashes } = await this.#log.getProof({ fromSize: this.#size }, treeSize);
    const send = (signed: string) =>
      this.#send(
        this.witness,
        [`old ${this.#size}`, ...hashes.map((hash) => hash.toBase64()), '', signed].join('\n'),
      );
    // While two keys sign, try the next key alone first. Operators then learn in time which witnesses do not know it.
    const { text, signatures } = parseNote(note);
    const answer = await send(formatNote({ text, signatures: signatures.slice(-1) }));
    this.lacksNextKey = signatures.length > 1 && answer.status === 403;
    return this.lacksNextKey ? await send(note) : answer;
  }

  #cosigned({ note, treeSize }: SignedCheckpoint, lines: string): Outcome {
    // Use our own text. A response that contains an empty line must not be able to change it.
    const answered = { ...parseNote(note + lines), text: parseNote(note).text };
    const cosignature = findCosignature(answered, this.witness.key);
    if (cosignature === undefined)
      throw new Error('its cosignature is not from the key in the witness policy');
    this.#size = treeSize;
    return { kind: 'cosigned', ...cosignature };
  }
}
