/** Reads the files of proofs, and recognises one before a command overwrites it. */

import { decodeText } from '../../base/decode.ts';
import { CliError } from '../../common/errors/cli-error.ts';
import {
  type Approval,
  formatApproval,
  formatUse,
  type Proof,
  parseProof,
} from '../../evidence/proof/proof-file.ts';
import type { OutputForm } from '../input/derived-output.ts';
import { readFileBytes } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';

const MAX_PROOF_BYTES = 8 * 1024 * 1024;

export const PROOF_FORM: OutputForm = {
  noun: 'proof',
  maxBytes: MAX_PROOF_BYTES,
  matches: (content) => proofOrUndefined(content.toString()) !== undefined,
};

/** Reads proofs in turn, and does not parse an approval again if its bytes are those of the previous proof's. */
export class ProofReader {
  #previous: { readonly approval: Approval; readonly bytes: Buffer } | undefined;

  /** Checks only the file's form. @throws CliError with exit code 2, because an unreadable file shows no tampering */
  async read(context: CliContext, file: string): Promise<Proof> {
    const content = await readFileBytes(context, file, MAX_PROOF_BYTES);
    const known = this.#withPreviousApproval(content);
    if (known !== undefined) return known;
    const proof = parseProof(decodeText(content, `\`${file}\``), file);
    const { request, votes, manifest } = proof;
    this.#previous = { approval: { request, votes, manifest }, bytes: formatApproval(proof) };
    return proof;
  }

  /** Returns a proof only if `content` is exactly its formatted text. */
  #withPreviousApproval(content: Buffer): Proof | undefined {
    if (this.#previous === undefined) return undefined;
    const { approval, bytes } = this.#previous;
    if (!content.subarray(-bytes.length).equals(bytes)) return undefined;
    const start = content.subarray(0, -bytes.length);
    const own = proofOrUndefined(`${start},"votes":[]}`);
    if (own === undefined || !formatUse(own).equals(start)) return undefined;
    return { ...own, ...approval };
  }
}

function proofOrUndefined(text: string): Proof | undefined {
  try {
    return parseProof(text, '');
  } catch (error) {
    if (error instanceof CliError) return undefined;
    throw error;
  }
}
