/** Verifies a whole log from its published files, its public keys and externally stored checkpoints. */

import { parseTreeHead, type TreeHead, verifyCheckpoint } from '../checkpoint.ts';
import { type Finding, type FindingKind, Findings } from '../findings.ts';
import { equalHashes, TlogError } from '../hash.ts';
import { hasSignatureLineFor, keyListIn, TrustedKeys } from '../key-list.ts';
import { formatVerifierKey, parseNote, parseVerifierKey, type VerifierKey } from '../note.ts';
import { treeRoot } from '../proof.ts';
import { PRUNED, parsePruned } from '../pruned.ts';
import { MissingError, type PublishedLog, requireTile } from '../published.ts';
import { ReconciliationSummary } from '../reconciled/summary.ts';
import { nodesFromTiles, tileWidth } from '../tile.ts';
import type { WitnessPolicy } from '../witness/policy.ts';
import { type ClaimedPrefix, LogWalk, type WalkedLog } from './log-walk.ts';
import { readWitnessedTree, reportWitnessedTree, type WitnessReport } from './witnessed-tree.ts';

export interface VerifyLogOptions extends WalkedLog {
  /** The pinned C2SP keys. Without any, signatures are not checked and the report says so. */
  readonly verifierKeys?: readonly string[] | undefined;
  /**
   * Verifier keys that the log used before and then lost. They are trusted only for kept checkpoints, because an
   * attacker may now hold them. Each must have signed a kept checkpoint, since the new key cannot authenticate earlier
   * history.
   */
  readonly earlierKeys?: readonly string[] | undefined;
  /** Signed checkpoints that were stored outside the log. The log must be consistent with each. */
  readonly keptCheckpoints?: readonly KeptCheckpoint[] | undefined;
  /** The cosignatures that the log must have. Without a policy, none are checked and the report says so. */
  readonly witnessPolicy?: WitnessPolicy | undefined;
  /** Called with each entry, in order. */
  readonly onEntry?: ((leafIndex: number, entry: Uint8Array) => void) | undefined;
}

interface KeptCheckpoint {
  readonly name: string;
  readonly note: string;
}

/** `changed`: some data failed verification. `incomplete`: it is valid but some is missing, as in a partial copy. */
export type Verdict = 'sound' | 'incomplete' | 'changed';

export interface LogReport extends WitnessReport {
  readonly origin: string;
  /** Number of published entries, including pruned ones. */
  readonly treeSize: number;
  /** Before this leaf index, only hashes were checked. */
  readonly prunedBefore: number;
  readonly entries: number;
  readonly subjects: number;
  readonly commitments: LogWalk['commitments'];
  readonly checkpointSize: number;
  /** Root hash at that size, base64. */
  readonly rootHash: string;
  readonly isSignatureVerified: boolean;
  /** The keys to pin from now on, after following the key lists. Empty unless the verdict is `sound`. */
  readonly currentKeys: readonly string[];
  /** The kept checkpoints that the log is consistent with. The entries that they cover are unchanged. */
  readonly kept: readonly { readonly name: string; readonly treeSize: number }[];
  /** Based on all findings, including those omitted from `findings`. */
  readonly verdict: Verdict;
  readonly isSound: boolean;
  /** Unaudited key use that reconciliation reported. The verdict covers only integrity and ignores this. */
  readonly reconciliation: {
    readonly findings: number;
    readonly lines: readonly string[];
    readonly omitted: number;
  };
  /** The first findings of each kind, for display. */
  readonly findings: readonly Finding[];
  readonly leftOut: Partial<Record<FindingKind, number>>;
}

/**
 * Recomputes a log from its published entries and checks the tiles, tree head, checkpoint and subject chains.
 * It needs no broker and works while the log grows.
 */
export async function verifyLog(options: VerifyLogOptions): Promise<LogReport> {
  const { verifierKeys = [], earlierKeys = [], keptCheckpoints = [], onEntry, ...log } = options;
  const findings = new Findings();
  const keys = parseKeys(verifierKeys, findings);
  const earlier = parseKeys(earlierKeys, findings);
  const prunedFile = await log.read(PRUNED);
  let pruned = prunedFile && attempt(findings, 'pruned-file', 'retention', () => parsePruned(prunedFile));
  const witnessed = await readWitnessedTree(log, options.witnessPolicy, findings);
  // Read the checkpoint first, so that the tree head of a growing log is never older than it.
  const signed = await readSigned(log, keys, findings);
  const head = await readTreeHead(log, findings);
  const origin = (head ?? signed.head)?.origin;
  if (signed.head !== undefined && signed.head.origin !== origin)
    findings.add('other-log', 'the checkpoint and the tree head belong to different logs');
  // Require a signed record, or an attacker with write access could append one to justify deletions.
  if (pruned !== undefined && pruned.recordedAt >= (signed.head?.treeSize ?? 0)) {
    findings.add(
      'missing-checkpoint',
      `no checkpoint covers entry ${pruned.recordedAt}, which authenticates the file ${PRUNED}`,
    );
    pruned = undefined;
  }
  const prunedBefore = pruned?.size ?? 0;
  const held: ClaimedPrefix[] = [];
  if (signed.head !== undefined)
    held.push({ head: signed.head, kind: 'root', otherwise: 'do not match the signed checkpoint' });
  if (head !== undefined) held.push({ head, kind: 'root', otherwise: 'do not match the tree head' });
  const treeSize = Math.max(0, ...held.map((one) => one.head.treeSize));
  if (witnessed !== undefined) held.push(witnessed.held);
  const given = [...keys, ...earlier];
  const claimed = keptCheckpoints.flatMap(({ name, note }) => {
    const head = attempt(findings, 'kept-checkpoint', name, () => {
      const treeHead = parseTreeHead(parseNote(note).text);
      const isOfOther = origin !== undefined && treeHead.origin !== origin;
      // The log's other valid keys are known only after the walk.
      if (isOfOther || hasSignatureLineFor(note, given)) verifyCheckpoint(note, given);
      if (isOfOther) throw new TlogError('it belongs to another log');
      return treeHead;
    });
    if (head === undefined) return [];
    const held: ClaimedPrefix = { head, kind: 'kept-checkpoint', otherwise: `do not match ${name}` };
    return [{ name, note, held }];
  });
  for (const key of earlier)
    if (!keptCheckpoints.some(({ note }) => isSignedBy(note, key)))
      findings.add(
        'kept-checkpoint',
        `no given checkpoint is signed by the earlier key ${key.name}+${Buffer.from(key.noteKeyId).toString('hex')}: the log's earlier history is not verified`,
      );
  const lists: { readonly leafIndex: number; readonly list: string }[] = [];
  const reconciled = new ReconciliationSummary();
  const walk = new LogWalk({
    log,
    pruned,
    findings,
    held: [...held, ...claimed.map((one) => one.held)],
    treeSize,
    onEntry: (leafIndex, entry) => {
      const list = keyListIn(entry);
      if (list !== undefined) lists.push({ leafIndex, list });
      reconciled.addBytes(entry);
      onEntry?.(leafIndex, entry);
    },
  });
  try {
    await walk.run();
  } catch (error) {
    if (!(error instanceof TlogError)) throw error;
    findings.add('bundle', error.message, walk.size);
  }
  // Verify signatures after the walk, because key lists among the entries determine which keys are valid.
  const trusted = new TrustedKeys(keys);
  for (const { list } of lists) await followList(list, trusted, { log, size: walk.size, findings });
  const currentKeys = trusted.current.map(formatVerifierKey);
  const isVouched = (kind: FindingKind, name: string, note: string, others?: readonly VerifierKey[]) =>
    attempt(findings, kind, name, () => {
      const valid = trusted.keysFor(note, others);
      if (prunedBefore + walk.entries < treeSize && !hasSignatureLineFor(note, valid))
        throw new MissingError(
          'no known key signed it; a key list may be among the entries that are missing',
        );
      return verifyCheckpoint(note, valid);
    }) !== undefined;
  const isVerified =
    keys.length > 0 && signed.head !== undefined && isVouched('checkpoint', 'the checkpoint', signed.note);
  // Keys older than the pinned one are trusted only for kept checkpoints, which can only make verification fail.
  if (isVerified && !findings.has('problem'))
    for (const { leafIndex, list } of lists) if (leafIndex < signed.head!.treeSize) trusted.addEarlier(list);
  const kept = claimed.filter(({ name, note }) => isVouched('kept-checkpoint', name, note, earlier));
  if (isVerified && keys.some((key) => !currentKeys.includes(formatVerifierKey(key))))
    findings.add(
      'retired-key',
      'a given verifier key is retired: pin the current key instead, or an attacker who steals the old key can present a log without that key list',
    );
  for (const {
    name,
    held: {
      head: { treeSize: size },
    },
  } of kept)
    if (size > treeSize)
      findings.add(
        'kept-checkpoint',
        `the log ends at ${treeSize} entries, but ${name} was signed over ${size}: the log was truncated or rolled back, or is an older copy`,
      );
  const believed = isVerified || keys.length === 0 ? signed.head : undefined;
  const checkpointSize = believed?.treeSize ?? 0;
  if (believed !== undefined && walk.size > checkpointSize)
    findings.add(
      'unsigned',
      `the last ${walk.size - checkpointSize} entries are newer than the signed checkpoint: nothing proves them yet`,
    );
  const witnessReport = reportWitnessedTree(witnessed, { origin, treeSize }, findings);
  const verdict = findings.has('problem') ? 'changed' : findings.has('missing') ? 'incomplete' : 'sound';
  return {
    origin: origin ?? '',
    treeSize,
    prunedBefore,
    entries: walk.entries,
    subjects: walk.subjects,
    commitments: walk.commitments,
    checkpointSize,
    rootHash: believed === undefined ? '' : believed.rootHash.toBase64(),
    isSignatureVerified: isVerified,
    currentKeys: verdict === 'sound' ? currentKeys : [],
    kept: kept
      .filter(({ held }) => held.isCompared === true && held.isRefuted !== true)
      .map(({ name, held }) => ({ name, treeSize: held.head.treeSize })),
    ...witnessReport,
    verdict,
    reconciliation: { findings: reconciled.findings, lines: reconciled.lines(), omitted: reconciled.omitted },
    isSound: verdict === 'sound',
    findings: findings.shown,
    leftOut: findings.leftOut,
  };
}

function parseKeys(verifierKeys: readonly string[], findings: Findings): readonly VerifierKey[] {
  return verifierKeys.flatMap((text) => {
    try {
      return [parseVerifierKey(text)];
    } catch (error) {
      if (!(error instanceof TlogError)) throw error;
      findings.add('checkpoint', error.message);
      return [];
    }
  });
}

function attempt<T>(findings: Findings, kind: FindingKind, name: string, step: () => T): T | undefined {
  try {
    return step();
  } catch (error) {
    if (!(error instanceof TlogError)) throw error;
    findings.add(error instanceof MissingError ? 'missing-entries' : kind, `${name}: ${error.message}`);
    return undefined;
  }
}

/** The list's tree must be a prefix of this log, so that the new key continues the old key's history. */
async function followList(
  note: string,
  trusted: TrustedKeys,
  { log, size, findings }: { readonly log: PublishedLog; readonly size: number; readonly findings: Findings },
): Promise<void> {
  try {
    const list = trusted.follow(note);
    if (list === undefined) return;
    // The walk has already checked these tiles against the entries.
    const nodes = nodesFromTiles((level, index) =>
      requireTile(log, { level, index, width: tileWidth(size, level, index) }),
    );
    if (list.treeSize > size || !equalHashes(await treeRoot(list.treeSize, nodes), list.rootHash))
      throw new TlogError(`the first ${list.treeSize} entries are not those that it was signed over`);
  } catch (error) {
    if (!(error instanceof TlogError)) throw error;
    findings.add(error instanceof MissingError ? 'missing-tile' : 'key-list', `a key list: ${error.message}`);
  }
}

/** Reads and parses the checkpoint without verifying its signature. */
async function readSigned(
  { read }: PublishedLog,
  keys: readonly VerifierKey[],
  findings: Findings,
): Promise<{ head: TreeHead | undefined; note: string }> {
  const bytes = await read('checkpoint');
  if (bytes === undefined) {
    findings.add(keys.length === 0 ? 'unchecked' : 'missing-checkpoint', 'there is no signed checkpoint');
    return { head: undefined, note: '' };
  }
  const note = Buffer.from(bytes).toString();
  if (keys.length === 0)
    findings.add('unchecked', 'the signature of the checkpoint was not checked: no verifier key was given');
  return {
    note,
    head: attempt(findings, 'checkpoint', 'the checkpoint', () => parseTreeHead(parseNote(note).text)),
  };
}

function isSignedBy(note: string, key: VerifierKey): boolean {
  try {
    verifyCheckpoint(note, [key]);
    return true;
  } catch (error) {
    if (!(error instanceof TlogError)) throw error;
    return false;
  }
}

async function readTreeHead({ read }: PublishedLog, findings: Findings): Promise<TreeHead | undefined> {
  const bytes = await read('treehead');
  if (bytes === undefined) return undefined;
  return attempt(findings, 'tree-head', 'the tree head', () => parseTreeHead(Buffer.from(bytes).toString()));
}
