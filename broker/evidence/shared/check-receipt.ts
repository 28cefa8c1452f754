/** Verifies a receipt's proof, signature and cosignatures. */

import { TlogError } from '../../audit/tlog/hash.ts';
import { parseVerifierKey } from '../../audit/tlog/note.ts';
import { parseTlogProof, verifyTlogProofOfLeaf } from '../../audit/tlog/tlog-proof.ts';
import type { WitnessPolicy } from '../../audit/tlog/witness/policy.ts';
import { checkWitnesses, describeQuorumResult, type QuorumResult } from '../../audit/tlog/witness/quorum.ts';
import { lastmile } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

/** Call `checkReceipt` first. @throws CliError with exit code 4 if the witness quorum is not met */
export function checkReceiptWitnesses(
  receipt: string,
  policy: WitnessPolicy | undefined,
): QuorumResult | undefined {
  if (policy === undefined) return undefined;
  try {
    const witnessing = checkWitnesses(parseTlogProof(receipt).checkpoint, policy);
    if (!witnessing.isMet) throw new TlogError(describeQuorumResult(witnessing));
    return witnessing;
  } catch (cause) {
    if (!(cause instanceof TlogError)) throw cause;
    throw new CliError(EXIT.unverified, `the receipt lacks a quorum of witnesses: ${cause.message}`, {
      advice: `try again later; an operator can see which witnesses are cosigning with ${lastmile`status`}`,
      cause,
    });
  }
}

/** Returns the receipt's tree size. @throws CliError with exit code 4 if its proof or signature is invalid */
export function checkReceipt(
  receipt: string,
  leaf: Uint8Array,
  leafIndex: number,
  verifierKeys: readonly string[],
): number {
  try {
    const proof = parseTlogProof(receipt);
    const head = verifyTlogProofOfLeaf(proof, leaf, verifierKeys.map(parseVerifierKey));
    if (proof.leafIndex !== leafIndex) throw new TlogError(`the proof is for entry ${proof.leafIndex}`);
    return head.treeSize;
  } catch (error) {
    if (!(error instanceof TlogError)) throw error;
    throw new CliError(EXIT.unverified, `the receipt for entry ${leafIndex} is invalid: ${error.message}`, {
      advice:
        'check the verifier key first; if it is correct, keep the receipt unchanged and give it to the security team',
      cause: error,
    });
  }
}
