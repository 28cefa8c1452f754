/** Signs a note with the log's keys and verifies each signature before releasing it. */

import { messageOf } from '../../base/unknown.ts';
import { formatNote, parseVerifierKey, verifySignature } from '../tlog/note.ts';

/** A key that signs checkpoints. */
export interface CheckpointSigner {
  /** The C2SP verifier key. Its name is the log's origin. */
  readonly verifierKey: string;
  /** Returns the signature as a note carries it, which is DER for ECDSA. */
  sign(bytes: Uint8Array): Promise<Uint8Array>;
  /** Called after this signer fails. True if the other signatures are sufficient. Defaults to false. */
  isOptional?(): boolean;
}

/** The entries are durable and published, but the checkpoint could not be signed. */
export class UnsignedError extends Error {
  override readonly name = 'UnsignedError';
  readonly reason: 'KEY_UNUSABLE' | 'TOKEN_UNREACHABLE';

  constructor(reason: UnsignedError['reason'], message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.reason = reason;
  }
}

/** Adds one signature line per signer. @throws UnsignedError if a required signer or every signer fails */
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
    const why = messageOf(cause);
    throw new UnsignedError('TOKEN_UNREACHABLE', `the log key failed to sign: ${why}`, cause);
  });
  if (!verifySignature(text, key, signature))
    throw new UnsignedError('KEY_UNUSABLE', 'the signature of the checkpoint does not verify');
  return { ...key, signature };
}
