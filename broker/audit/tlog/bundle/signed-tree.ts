/** Verifies the start of a log's section in a bundle: its checkpoint, key lists and cosignatures. */

import { parseTreeHead, type TreeHead, verifyCheckpoint } from '../checkpoint.ts';
import { CLOCK_SKEW_MS } from '../heads/commitment.ts';
import { TrustedKeys } from '../key-list.ts';
import { parseNote, type VerifierKey } from '../note.ts';
import { verifyConsistency } from '../proof.ts';
import type { WitnessPolicy } from '../witness/policy.ts';
import { checkWitnesses, describeQuorumResult, isQuorum, type QuorumResult } from '../witness/quorum.ts';
import { BundleError, checkBundlePart, decodeText, parseHashes, type RecordReader } from './records.ts';

export interface SignedTree extends TreeHead, Pick<QuorumResult, 'isWitnessed' | 'cosigners'> {}

/** `keysOf` returns an origin's pinned keys, and `to` is the end of the bundle's period. @throws BundleError */
export async function readSignedTree(
  records: RecordReader,
  keysOf: (origin: string) => readonly VerifierKey[],
  policy: WitnessPolicy | undefined,
  to: string,
): Promise<SignedTree> {
  const [encoded = ''] = await records.take('checkpoint');
  const note = checkBundlePart('checkpoint', () => decodeText(encoded));
  const head = checkBundlePart('checkpoint', () => parseTreeHead(parseNote(note).text));
  const keys = new TrustedKeys(keysOf(head.origin));
  let isContinued = true;
  while ((await records.peek()) === 'key-list') {
    const [proof = '', text = ''] = await records.take('key-list');
    checkBundlePart('key-list', () => {
      const hashes = parseHashes(proof);
      const list = keys.follow(decodeText(text));
      if (list !== undefined)
        isContinued &&= verifyConsistency(list.treeSize, head.treeSize, list.rootHash, head.rootHash, hashes);
    });
  }
  if (keys.current.length === 0)
    throw new BundleError('checkpoint', `none of the given keys belongs to the log ${head.origin}`);
  checkBundlePart('checkpoint', () => verifyCheckpoint(note, keys.current));
  // Report this after the signature check, so that a modified checkpoint is not blamed on a key list.
  if (!isContinued)
    throw new BundleError(
      'key-list',
      'the log is not consistent with the tree that a key list was signed over',
    );
  if (policy === undefined) return { ...head, isWitnessed: false, cosigners: [] };

  const witnessing = checkBundlePart('cosignature', () => checkWitnesses(note, policy));
  const { isMet, isWitnessed, cosigners } = witnessing;
  if (!isMet) throw new BundleError('cosignature', `no quorum: ${describeQuorumResult(witnessing)}`);
  // Require cosignatures from after the period, or a future-dated `log.heads` could close it early.
  const timely = cosigners.filter(({ time }) => Date.parse(time) + CLOCK_SKEW_MS >= Date.parse(to));
  if (isWitnessed && !isQuorum(policy.quorum, (witness) => timely.some(({ name }) => name === witness.name)))
    throw new BundleError('period', 'the witnesses cosigned before the period was over');
  return { ...head, isWitnessed, cosigners };
}
