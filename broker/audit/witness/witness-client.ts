/** The log's side of `add-checkpoint` (c2sp.org/tlog-witness) with one witness. */

import type { SignedCheckpoint } from '../publish/publisher.ts';
import { encodeBase64, parseCount } from '../tlog/hash.ts';
import { formatNote, parseNote } from '../tlog/note.ts';
import { type Cosignature, findCosignature } from '../tlog/witness/cosignature.ts';
import type { Witness } from '../tlog/witness/policy.ts';

/** Sends a request to a witness. The answer is not believed. @throws Error with a printable message */
export type AddCheckpoint = (witness: Witness, request: string) => Promise<{ status: number; body: string }>;

interface ProvableLog {
  /** Durable entries. */
  readonly size: number;
  getProof(of: { fromSize: number }, treeSize: number): Promise<{ hashes: Uint8Array[] }>;
}

/** `objected`: the witness knows a tree that this log does not extend. `ahead`: only a newer checkpoint can tell. */
export type Outcome =
  | ({ readonly kind: 'cosigned' } & Cosignature)
  | { readonly kind: 'objected' | 'ahead' | 'failed'; readonly why: string };

/** One to learn the witness's size, and one more in case a request that timed out arrives in between. */
const MAX_CONFLICTS = 2;

const REFUSALS: Readonly<Record<number, string>> = {
  403: "it does not know the log's key",
  404: "it does not know the log's origin, or its URL is wrong",
};

export class WitnessClient {
  /** During a rotation of the log's key: the witness would refuse the log after the hand-over. */
  lacksNextKey = false;
  readonly witness: Witness;
  readonly #log: ProvableLog;
  readonly #send: AddCheckpoint;
  /** Of the last tree that the witness cosigned. A wrong guess costs one request. */
  #size = 0;

  constructor(witness: Witness, log: ProvableLog, send: AddCheckpoint) {
    this.witness = witness;
    this.#log = log;
    this.#send = send;
  }

  /** One call at a time. Never rejects. */
  async submit(checkpoint: SignedCheckpoint): Promise<Outcome> {
    try {
      return await this.#submit(checkpoint);
    } catch (error) {
      return { kind: 'failed', why: error instanceof Error ? error.message : String(error) };
    }
  }

  async #submit(checkpoint: SignedCheckpoint): Promise<Outcome> {
    for (let conflicts = 0; conflicts <= MAX_CONFLICTS; conflicts++) {
      const { status, body } = await this.#request(checkpoint);
      if (status === 200) return this.#cosigned(checkpoint, body);
      const size = status === 409 ? parseCount(body.replace(/\n$/, '')) : undefined;
      // Another root at the same size is a 409 that names the size which was sent.
      if (this.#size > 0 && (status === 422 || (size === this.#size && size === checkpoint.treeSize)))
        return { kind: 'objected', why: `it has cosigned ${this.#size} entries that are not this log's` };
      if (size === undefined)
        throw new Error(`${REFUSALS[status] ?? 'it does not take the checkpoint'} (HTTP ${status})`);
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
      this.#send(this.witness, [`old ${this.#size}`, ...hashes.map(encodeBase64), '', signed].join('\n'));
    // While two keys sign, the next one is tried alone: operators learn who lacks it while there is still time.
    const { text, signatures } = parseNote(note);
    const answer = await send(formatNote({ text, signatures: signatures.slice(-1) }));
    this.lacksNextKey = signatures.length > 1 && answer.status === 403;
    return this.lacksNextKey ? await send(note) : answer;
  }

  #cosigned({ note, treeSize }: SignedCheckpoint, lines: string): Outcome {
    // The text is ours: an answer with an empty line in it must not bring its own.
    const answered = { ...parseNote(note + lines), text: parseNote(note).text };
    const cosignature = findCosignature(answered, this.witness.key);
    if (cosignature === undefined) throw new Error('it cosigns with another key than the witness policy has');
    this.#size = treeSize;
    return { kind: 'cosigned', ...cosignature };
  }
}
