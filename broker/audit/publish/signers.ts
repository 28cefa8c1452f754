/** Has the log's keys sign a note, and verifies each signature before anybody sees it. */

import { formatNote, parseVerifierKey, verifySignature } from '../tlog/note.ts';

/** Signs checkpoints: an Ed25519 key, in the HSM where the token can do it. */
export interface CheckpointSigner {
  /** C2SP vkey; its name is the log's origin. */
  readonly verifierKey: string;
  sign(bytes: Uint8Array): Promise<Uint8Array>;
  /** Asked when it has failed: whether the signatures of the others are enough. Default no. */
  isOptional?(): boolean;
}

/** Everything is on disk and published; only the signature is missing. */
export class UnsignedError extends Error {
  override readonly name = 'UnsignedError';
  readonly reason: 'KEY_UNUSABLE' | 'TOKEN_UNREACHABLE';

  constructor(reason: UnsignedError['reason'], message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.reason = reason;
  }
}

/** The signed note, with a line for each signer. @throws UnsignedError when one fails that is not optional, or all fail */
export async function signNote(text: string, signers: readonly CheckpointSigner[]): Promise<string> {
  const results = await Promise.allSettled(signers.map((signer) => signatureOf(text, signer)));
  const signatures = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  for (const [i, result] of results.entries())
    if (result.status === 'rejected' && (signatures.length === 0 || signers[i]!.isOptional?.() !== true))
      throw result.reason;
  return formatNote({ text, signatures });
}

async function signatureOf(text: string, signer: CheckpointSigner) {
  const key = parseVerifierKey(signer.verifierKey);
  const signature = await signer.sign(Buffer.from(text)).catch((cause: unknown) => {
    const why = cause instanceof Error ? cause.message : String(cause);
    throw new UnsignedError('TOKEN_UNREACHABLE', `its key does not sign: ${why}`, cause);
  });
  if (!verifySignature(text, key, signature))
    throw new UnsignedError('KEY_UNUSABLE', 'the signature of the checkpoint does not verify');
  return { ...key, signature };
}
