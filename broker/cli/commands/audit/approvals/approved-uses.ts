/** Summarises a bundle's verified approvals: who approved which uses, and for which commit. */

import type { CheckedUse } from '../../../../approvals/audit/logged-use.ts';
import { citedApproval } from '../../../../approvals/audit/used-approval.ts';
import { bindClaims, type ClaimValues, claimSetsOf } from '../../../../approvals/request/verified-claims.ts';
import { describeDigest } from '../../../../audit/entry/digests.ts';
import type { DigestedContent } from '../../../../audit/entry/entry.ts';
import type { BundledEntry } from '../../../../audit/tlog/bundle/section.ts';
import { commandName } from '../../../../base/command-hint.ts';
import { fields, table } from '../../../shared/output.ts';

/** The uses of one approval that share a log, their approvers and a commit. */
interface UseGroup {
  readonly id: string;
  readonly origin: string;
  readonly key: string;
  readonly keyVersion: number | undefined;
  readonly approvers: readonly string[];
  readonly bound: ClaimValues | undefined;
  /** The `sha` claim that the log records for the uses, whether or not approvers signed it. */
  readonly commit: string | undefined;
  count: number;
  readonly uses?: { leafIndex: number; time: string; input: string; file: string | undefined }[];
}

const MAX_SUMMARISED = 20;

export class ApprovedUses {
  readonly #groups = new Map<string, UseGroup>();
  readonly #listsAll: boolean;
  /** The number of uses that the summary leaves out. */
  omitted = 0;

  /** @param listsAll keeps every use in memory, instead of a bounded summary */
  constructor(listsAll: boolean) {
    this.#listsAll = listsAll;
  }

  add({ origin, leafIndex, entry }: BundledEntry, { votes, bound, file }: CheckedUse): void {
    if (entry['performed'] === 'no') return;
    const { id } = citedApproval(entry)!;
    const approvers = votes.map(({ approver }) => approver);
    const commit = bindClaims(['sha'], claimSetsOf(entry['attested'])).bound?.['sha'];
    const name = JSON.stringify([id, origin, approvers, commit]);
    if (!this.#listsAll && this.#groups.size >= MAX_SUMMARISED && !this.#groups.has(name)) {
      this.omitted++;
      return;
    }
    const keyVersion = typeof entry['version'] === 'number' ? entry['version'] : undefined;
    const about = { id, origin, key: String(entry['key'] ?? ''), keyVersion, approvers, bound, commit };
    const group = this.#groups.getOrInsert(name, { ...about, count: 0, ...(this.#listsAll && { uses: [] }) });
    group.count++;
    const input = describeDigest(entry['input'] as DigestedContent | undefined);
    group.uses?.push({ leafIndex, time: String(entry['time']), input, file });
  }

  get groups(): readonly UseGroup[] {
    return [...this.#groups.values()];
  }

  text(): string {
    const text = this.groups.map(groupText).join('');
    if (text === '' || this.#listsAll) return text;
    return `${text}\nTo list every approved use, add --approvals to ${commandName('audit verify')}.\n`;
  }
}

function groupText({
  id,
  origin,
  key,
  keyVersion,
  approvers,
  bound = {},
  commit,
  count,
  uses,
}: UseGroup): string {
  const isSigned = commit === undefined || Object.values(bound).includes(commit);
  const head = fields([
    ['approval', id],
    ['approved by', approvers.join(', ')],
    ['bound to', Object.entries(bound).map(([name, value]) => `${name} = ${value}`)],
    ['commit', isSigned ? '' : `${commit} (from the log; approvers did not sign it)`],
    ['key', key],
    ['key version', keyVersion ? String(keyVersion) : ''],
    ['uses', `${count} at ${origin}`],
  ]);
  const rows = uses?.map(({ leafIndex, time, input, file }) => [leafIndex, time, input, file ?? '-']);
  return `\n${head}${rows === undefined ? '' : table(['ENTRY', 'TIME', 'INPUT SHA-256', 'FILE'], rows)}`;
}
