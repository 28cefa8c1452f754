/** Checks witness cosignatures as part of verifying a whole log. */

import { parseTreeHead } from '../checkpoint.ts';
import type { Findings } from '../findings.ts';
import { TlogError } from '../hash.ts';
import { parseNote } from '../note.ts';
import type { PublishedLog } from '../published.ts';
import { WITNESSED } from '../witness/cosignature.ts';
import type { WitnessPolicy } from '../witness/policy.ts';
import { checkWitnesses, describeQuorumResult, type QuorumResult } from '../witness/quorum.ts';
import type { ClaimedPrefix } from './log-walk.ts';

export interface WitnessReport {
  /** True if a quorum cosigned. Without one, verification cannot detect a rewrite by the holder of the log key. */
  readonly witnessed: boolean;
  readonly witnessedSize: number;
  readonly cosigners: QuorumResult['cosigners'];
}

interface WitnessedTree {
  /** The tree head that the walk compares with the entries. */
  readonly held: ClaimedPrefix;
  readonly cosigners: QuorumResult['cosigners'];
}

const UNPROVEN = 'a rewrite by the holder of the log key cannot be detected';

/** Records a finding if there is no quorum. Call it before reading `checkpoint`, which must not be the older. */
export async function readWitnessedTree(
  { read }: PublishedLog,
  policy: WitnessPolicy | undefined,
  findings: Findings,
): Promise<WitnessedTree | undefined> {
  const kept = await read(WITNESSED);
  if (policy?.quorum === undefined) {
    const why =
      kept === undefined
        ? 'no witness cosigned this log'
        : "the log's cosignatures were not checked, for lack of a witness policy with a quorum";
    findings.add('unwitnessed', `${why}: ${UNPROVEN}`);
    return undefined;
  }
  // A mirror of the HTTPS endpoint has the cosignatures in `checkpoint`.
  const bytes = kept ?? (await read('checkpoint'));
  try {
    if (bytes === undefined) throw new TlogError('there is none');
    const note = Buffer.from(bytes).toString();
    const witnessing = checkWitnesses(note, policy);
    if (!witnessing.isWitnessed) throw new TlogError(`no quorum: ${describeQuorumResult(witnessing)}`);
    const head = parseTreeHead(parseNote(note).text);
    if (head.treeSize === 0) throw new TlogError('it covers no entry');
    return {
      held: { head, kind: 'witness', otherwise: 'do not match the witnessed checkpoint' },
      cosigners: witnessing.cosigners,
    };
  } catch (error) {
    if (!(error instanceof TlogError)) throw error;
    findings.add('witness', `the witnessed checkpoint: ${error.message}`);
    return undefined;
  }
}

/** Call after the walk. The signed checkpoint covers the same entries, so this tree needs no log signature. */
export function reportWitnessedTree(
  tree: WitnessedTree | undefined,
  log: { readonly origin: string | undefined; readonly treeSize: number },
  findings: Findings,
): WitnessReport {
  const unwitnessed = { witnessed: false, witnessedSize: 0, cosigners: [] };
  if (tree === undefined) return unwitnessed;
  const { origin, treeSize } = tree.held.head;
  if (log.origin !== undefined && origin !== log.origin)
    findings.add('witness', 'the witnessed checkpoint belongs to another log');
  else if (treeSize > log.treeSize)
    findings.add(
      'missing-entries',
      `the log ends at ${log.treeSize} entries, but witnesses have cosigned ${treeSize}: it was truncated, or \`${WITNESSED}\` was copied after \`checkpoint\``,
    );
  else if (tree.held.isCompared !== true && !findings.has('missing'))
    findings.add(
      'witness',
      `the witnessed checkpoint of ${treeSize} entries could not be compared with the log`,
    );
  if (tree.held.isCompared !== true || findings.has('problem')) return unwitnessed;
  if (treeSize < log.treeSize)
    findings.add(
      'unwitnessed',
      `the last ${log.treeSize - treeSize} entries are newer than the witnessed checkpoint: for them, ${UNPROVEN}`,
    );
  return { witnessed: true, witnessedSize: treeSize, cosigners: tree.cosigners };
}
