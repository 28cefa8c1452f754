/** Verifies one log's section of a bundle: the subject's chain between two proven heads, and its attachments. */

import type { TreeHead } from '../checkpoint.ts';
import { decodeBase64, HASH_BYTES, leafHash, parseCount } from '../hash.ts';
import { commitmentOf } from '../heads/commitment.ts';
import { type HeadProof, verifyHeadProof } from '../heads/heads-map.ts';
import { isLastUse } from '../heads/last-use.ts';
import { exceededEntryLimit, exceededJsonLimit } from '../json-limits.ts';
import { Attachments } from './attachments.ts';
import {
  BundleError,
  type Claim,
  checkBundlePart,
  decodeText,
  parseHashes,
  type RecordReader,
} from './records.ts';
import { approvalOf, type EntryJson, membersOf } from './references.ts';
import { ProvenPath } from './short-proof.ts';

export interface BundledEntry {
  readonly origin: string;
  readonly leafIndex: number;
  readonly entry: EntryJson;
}

/** How much of an approval could be checked. Only the policy text shows who was enrolled, and the rule's quorum. */
type ApprovalCheck = 'complete' | 'without-policy' | 'incomplete';

export interface EntryChecks {
  /**
   * Checks a key use against the approval that it cites. Called only if all of the approval's entries are present.
   * @throws BundleError if the approval does not cover the use
   */
  checkApproval(
    use: BundledEntry,
    attachments: Pick<Attachments, 'cited' | 'policy' | 'evidence'>,
  ): Promise<ApprovalCheck>;
  /** Called once an entry in the period is proven included. Completeness is known only at the section's end. */
  onEntry?(entry: BundledEntry): void;
}

interface SectionCounts {
  inPeriod: number;
  /** Entries between a period boundary and the nearest `log.heads`, which are needed to verify the chain. */
  outsidePeriod: number;
  /** Entries present only as a leaf hash. */
  withheld: number;
  /** Withheld entries that the next shown entry proves to be no key uses. Absent if 0. */
  withheldNonUses?: number;
  approved: number;
  /** Further entries whose votes verify, but whose policy text is withheld. Absent if 0. */
  approvedWithoutPolicy?: number;
  /** Approved entries whose approval was requested at another broker. Absent if 0. */
  askedElsewhere?: number;
  /** Approved entries in the original record format, which has fewer details. Absent if 0. */
  legacyApproved?: number;
  /** Entries that refer to a missing attachment, by kind. */
  readonly lacking: { policy: number; evidence: number; approval: number; software: number };
}

/** A `log.heads` entry at one end of the section. */
interface Bound {
  readonly leafIndex: number;
  readonly time: string;
}

export interface SectionReport extends Readonly<SectionCounts> {
  /** Undefined if the section starts at the beginning of the log. */
  readonly from: Bound | undefined;
  readonly to: Bound;
  /** Time of the earliest proven entry. The log is known to have existed since then. */
  readonly provenSince: string;
}

type Head = NonNullable<HeadProof['head']>;
const NO_HEAD: Head = { seq: -1, head: '', leaf: -1 };
/** A map proof has at most 256 siblings. */
const MAP_PROOF_LIMITS = { items: 512, depth: 4 };

function parseMapProof(field: string): unknown {
  const text = decodeText(field);
  const exceeded = exceededJsonLimit(text, MAP_PROOF_LIMITS);
  if (exceeded !== undefined) throw new BundleError('map-proof', `the map proof ${exceeded}`);
  return JSON.parse(text);
}

export class Section {
  readonly #records: RecordReader;
  readonly #claim: Claim;
  readonly #checks: EntryChecks;
  readonly #origin: string;
  readonly #path: ProvenPath;
  readonly #attachments = new Attachments();
  readonly #counts: SectionCounts = {
    inPeriod: 0,
    outsidePeriod: 0,
    withheld: 0,
    approved: 0,
    lacking: { policy: 0, evidence: 0, approval: 0, software: 0 },
  };
  #head = NO_HEAD;
  /** The head before the current run of withheld entries, if there is a run. */
  #beforeWithheld: Head | undefined;
  #provenSince = '';

  /** @param tree the tree head of a verified checkpoint */
  constructor(records: RecordReader, claim: Claim, tree: TreeHead, checks: EntryChecks) {
    this.#records = records;
    this.#claim = claim;
    this.#checks = checks;
    this.#origin = tree.origin;
    this.#path = new ProvenPath(tree);
  }

  /** Reads and verifies records up to the next section or the trailer. @throws BundleError */
  async verify(): Promise<SectionReport> {
    const records = this.#records;
    const from = (await records.peek()) === 'from' ? await this.#readBound('from') : undefined;
    if (from !== undefined && from.bound.time >= this.#claim.from)
      throw new BundleError('period', 'the first `log.heads` is not before the period');
    const to = await this.#readBound('to');
    if (to.bound.time < this.#claim.to || to.bound.leafIndex <= (from?.bound.leafIndex ?? -1))
      throw new BundleError('period', 'the second `log.heads` is not after the period');
    this.#head = from?.head ?? NO_HEAD;

    for (
      let type = await records.peek();
      type !== 'checkpoint' && type !== 'end';
      type = await records.peek()
    ) {
      if (type === 'policy' || type === 'evidence') {
        const [name = '', content = ''] = await records.take(type);
        this.#attachments.addContent(type, name, content);
      } else if (type === 'cited') {
        const { leafIndex, entry } = this.#proveEntry(await records.take(type));
        this.#attachments.addCited(leafIndex, entry);
      } else if (type === 'withheld') this.#addWithheld(await records.take(type));
      else await this.#addEntry(await records.take('entry'));
    }

    const { seq, head, leaf } = this.#head;
    if (seq !== to.head.seq)
      throw new BundleError(
        'chain',
        `the chain ends after ${seq + 1} entries, but the log has ${to.head.seq + 1}`,
      );
    if (head !== to.head.head || leaf !== to.head.leaf)
      throw new BundleError('chain', 'the last entry of the chain is not the head that the log committed to');
    this.#attachments.requireClaimed();
    return { from: from?.bound, to: to.bound, provenSince: this.#provenSince, ...this.#counts };
  }

  async #readBound(type: 'from' | 'to'): Promise<{ bound: Bound; head: Head }> {
    const [mapProof = '', ...fields] = await this.#records.take(type);
    const { leafIndex, entry } = this.#proveEntry(fields);
    return checkBundlePart('map-proof', () => {
      const commitment = commitmentOf(entry);
      if (commitment === undefined)
        throw new BundleError('map-proof', `entry ${leafIndex} is not a \`log.heads\` entry`);
      const head = verifyHeadProof(commitment.root, this.#claim.subject, parseMapProof(mapProof));
      return { bound: { leafIndex, time: commitment.time }, head: head ?? NO_HEAD };
    });
  }

  async #addEntry(fields: readonly string[]): Promise<void> {
    const { leafIndex, hash, entry } = this.#proveEntry(fields);
    const { subject, from, to } = this.#claim;
    const counts = this.#counts;
    if (entry['subject'] !== subject)
      throw new BundleError('chain', `entry ${leafIndex} belongs to another subject`);
    if (entry['seq'] !== this.#head.seq + 1 || entry['prev'] !== this.#head.head)
      throw new BundleError(
        'chain',
        `entry ${leafIndex} does not follow the one before it: entries are missing or out of order`,
      );
    this.#endWithheldRun(entry);
    this.#advance(leafIndex, hash);

    const bundled = { origin: this.#origin, leafIndex, entry };
    const lacking = this.#attachments.claim(entry);
    for (const what of lacking) counts.lacking[what]++;
    if (approvalOf(entry) !== undefined && !lacking.includes('approval')) {
      this.#countApproval(entry, await this.#checks.checkApproval(bundled, this.#attachments));
    }
    const time = String(entry['time']);
    if (time < from || time >= to) counts.outsidePeriod++;
    else {
      counts.inPeriod++;
      this.#checks.onEntry?.(bundled);
    }
  }

  #endWithheldRun({ lastUse }: EntryJson): void {
    const before = this.#beforeWithheld;
    this.#beforeWithheld = undefined;
    if (before === undefined) return;
    // Do not compare with the run's own leaf indexes: a forger can replace all but the last with other subjects' leaves.
    if (!isLastUse(lastUse) || lastUse > before.leaf) return;
    this.#counts.withheldNonUses = (this.#counts.withheldNonUses ?? 0) + this.#head.seq - before.seq;
  }

  #countApproval(entry: EntryJson, check: ApprovalCheck): void {
    const counts = this.#counts;
    if (check === 'incomplete') {
      counts.lacking.approval++;
      return;
    }
    if (check === 'complete') counts.approved++;
    else counts.approvedWithoutPolicy = (counts.approvedWithoutPolicy ?? 0) + 1;
    if (Array.isArray(approvalOf(entry)?.['signatures']))
      counts.legacyApproved = (counts.legacyApproved ?? 0) + 1;
    const opened = this.#attachments.cited(Number(approvalOf(entry)?.['opened']));
    if (opened?.['operation'] === 'Approvals.CopyRequest')
      counts.askedElsewhere = (counts.askedElsewhere ?? 0) + 1;
  }

  #addWithheld([leaf = '', proof = '', encoded = '']: readonly string[]): void {
    const hash = checkBundlePart('inclusion', () => decodeBase64(encoded));
    this.#beforeWithheld ??= this.#head;
    this.#advance(this.#prove(leaf, proof, hash), hash);
    this.#counts.withheld++;
  }

  #advance(leaf: number, hash: Uint8Array): void {
    if (leaf <= this.#head.leaf) throw new BundleError('chain', `entry ${leaf} is out of order`);
    this.#head = { seq: this.#head.seq + 1, head: Buffer.from(hash).toString('base64url'), leaf };
  }

  #proveEntry([leaf = '', proof = '', text = '']: readonly string[]) {
    const hash = leafHash(Buffer.from(text));
    const leafIndex = this.#prove(leaf, proof, hash);
    const exceeded = exceededEntryLimit(text);
    if (exceeded !== undefined) throw new BundleError('chain', `entry ${leafIndex} ${exceeded}`);
    const entry = membersOf(checkBundlePart('chain', () => JSON.parse(text)));
    if (entry['v'] !== 1 || entry['leaf'] !== leafIndex || typeof entry['time'] !== 'string')
      throw new BundleError('chain', `leaf ${leafIndex} is not a version 1 entry with that leaf index`);
    if (this.#provenSince === '' || entry['time'] < this.#provenSince) this.#provenSince = entry['time'];
    return { leafIndex, hash, entry };
  }

  #prove(leaf: string, proof: string, hash: Uint8Array): number {
    return checkBundlePart('inclusion', () => {
      const leafIndex = parseCount(leaf);
      if (hash.length === HASH_BYTES && this.#path.includes(leafIndex, hash, parseHashes(proof)))
        return leafIndex;
      throw new BundleError(
        'inclusion',
        `entry ${leafIndex} is not proven to be in the log: it or its proof was changed, or the line before it removed`,
      );
    });
  }
}
