/** A log in memory from which bundles are exported, with the attachments that its entries name. */

import { hash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import {
  openDraft,
  requestCopyDraft,
  voteCopyDraft,
  voteDraft,
} from '../../../broker/approvals/audit/approval-entries.ts';
import { useRecord } from '../../../broker/approvals/audit/used-approval.ts';
import {
  type ApprovalRequest,
  approvalDocument,
  approvalId,
  approvalTimestamp,
} from '../../../broker/approvals/request/approval-request.ts';
import type { CastVote } from '../../../broker/approvals/signatures/tally.ts';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { exportPage } from '../../../broker/audit/export/export-page.ts';
import type { Disclosure } from '../../../broker/audit/export/page-writer.ts';
import { type CheckpointSigner, signNote } from '../../../broker/audit/publish/signers.ts';
import { openAuditLog, type Sequencer } from '../../../broker/audit/sequencer.ts';
import { parseTreeHead } from '../../../broker/audit/tlog/checkpoint.ts';
import { formatKeyList, KEY_LIST_OPERATION } from '../../../broker/audit/tlog/key-list.ts';
import { parseNote } from '../../../broker/audit/tlog/note.ts';
import { systemClock } from '../../../broker/audit/write/clock.ts';
import { type FetchTrailPage, fetchBundle } from '../../../broker/cli/commands/audit/bundle/fetch.ts';
import { policyOf, QUORUM, RULE, SETTLE } from '../approvals/quorum-policy.ts';
import type { Voter } from '../bundle-voters.ts';
import { FakeStorage } from './fake-storage.ts';
import { makeLogSigner } from './log-signer.ts';

/** The time `n` minutes after the log was opened. */
export const minute = (n: number): string => new Date(Date.UTC(2020, 2, 1, 12, n)).toISOString();

const USE = { operation: 'sign', key: RULE.keys[0], algorithm: 'ES256', rule: RULE.id } as const;

export class ExportingLog implements AsyncDisposable {
  readonly signer: CheckpointSigner;
  /** Policy texts and evidence, by their names. */
  readonly kept = new Map<string, Uint8Array>();
  readonly storage = new FakeStorage();
  log!: Sequencer;
  now = minute(0);
  /** The size of each exported page, in bytes. */
  readonly pages: number[] = [];

  private constructor(origin: string) {
    this.signer = makeLogSigner(origin);
  }

  static async open(origin = 'log.example.org/a'): Promise<ExportingLog> {
    const opened = new ExportingLog(origin);
    const clock = { ...systemClock, now: () => Date.parse(opened.now) };
    const { signer } = opened;
    opened.log = await openAuditLog({
      storage: opened.storage,
      origin,
      indexPath: ':memory:',
      signer,
      clock,
      limits: { freshDelayMs: 0, writeTimeoutMs: 60_000 },
    });
    return opened;
  }

  /** @returns its name in entries */
  keep(type: 'policy' | 'evidence', content: string | Uint8Array): string {
    const name = (type === 'policy' ? 'sha256:' : '') + hash('sha256', content);
    this.kept.set(name, Buffer.from(content));
    return name;
  }

  /** A signature for `SETTLE`. @returns its leaf index */
  async use(more: Partial<EntryDraft> = {}): Promise<number> {
    const draft = { ...USE, kind: 'key-use', subject: SETTLE, decision: 'allow', performed: 'yes' } as const;
    return (await this.log.append({ ...draft, ...more })).leafIndex;
  }

  /**
   * Logs an approval request, a required vote from each voter, and the use. With `elsewhere`, the request and votes are
   * copies from another broker.
   */
  async approvedUse(
    voters: readonly Voter[],
    more: Partial<EntryDraft> = {},
    enrolled = voters,
    elsewhere?: { readonly askedAt: string; readonly copiedFrom?: string },
    /** Makes the quorum an `all` with one seat in each part, and is recorded as the votes' seats. */
    seats?: readonly number[],
    /** Replaces the text message that the voters sign. */
    approved?: Extract<ApprovalRequest['content'], { readonly sha256: string }>,
  ): Promise<void> {
    const approvers = enrolled.map(({ key }, n) => ({ id: `approver-${n}`, keys: [key] }));
    const asked = { approvals: voters.length, methods: ['sshsig', 'jws', 'webauthn'] };
    const parts = {
      approvals: undefined,
      of: undefined,
      all: voters.map(() => ({ approvals: 1, of: 'treasury' })),
    };
    const policy = this.keep(
      'policy',
      policyOf(
        { ...QUORUM, ...asked, ...(seats && parts) },
        {},
        { approvers, groups: { treasury: approvers.map(({ id }) => id) } },
      ),
    );
    const text = 'pay 100 € to "DE02"';
    const input = {
      kind: 'message',
      sha256: hash('sha256', text, 'base64url'),
      bytes: Buffer.byteLength(text),
    } as const;
    const at = Date.parse(this.now);
    const authority = hash('sha256', 'authority', 'base64url');
    const times = { notBefore: approvalTimestamp(at), notAfter: approvalTimestamp(at + 60_000) };
    const act: ApprovalRequest = {
      ...USE,
      ...times,
      v: 1,
      origin: elsewhere?.askedAt ?? this.log.origin,
      requester: SETTLE,
      version: 0,
      content: approved ?? { ...input, text },
      ...(seats && { all: voters.map(() => ({ approvals: 1, groups: ['treasury'] })) }),
      authority,
      uses: 1,
      nonce: 'A'.repeat(22),
    };
    const id = approvalId(approvalDocument(act));
    const quorum = { ...asked, groups: ['treasury'], emergency: false };
    const copy = requestCopyDraft(id, act, quorum, 7);
    const from = { origin: elsewhere?.copiedFrom ?? act.origin, leaf: 7 };
    const { leafIndex: opened } = await this.log.append(
      elsewhere === undefined ? openDraft(id, act, quorum) : { ...copy, detail: { ...copy.detail, from } },
    );
    const votes: CastVote[] = [];
    for (const [n, { key, sign }] of voters.entries()) {
      const vote = {
        number: n + 1,
        approver: `approver-${n}`,
        key,
        signature: await sign(approvalDocument(act)),
      };
      const draft =
        elsewhere === undefined
          ? voteDraft(id, act, { spiffeId: '' }, vote)
          : voteCopyDraft(id, act, { ...vote, leafIndex: 8 + n });
      votes.push({ ...vote, ...(await this.log.append(draft)) });
    }
    const approval = useRecord(
      {
        id,
        use: 1,
        opened,
        ...(seats && { seats }),
        emergency: false,
        at,
        doubt: 0,
        policy,
        rule: RULE.id,
        authority,
        content: (approved ?? input).sha256,
      },
      votes,
    );
    const inputs = {
      at,
      bytes: input.bytes,
      content: 'message',
      evidence: ['x509-svid'],
      peer: '::1',
      approval,
    };
    await this.use({ policy, input, inputs, ...more });
  }

  /** Rotates from `signer` to a new ECDSA key, and returns that key. */
  async rotateKey(): Promise<CheckpointSigner> {
    const { log, signer } = this;
    const next = makeLogSigner(log.origin, 'ES256');
    const tree = parseTreeHead(parseNote((await log.reader.witnessedCheckpoint()).note).text);
    const list = await signNote(
      formatKeyList({ ...tree, key: next.verifierKey, retired: [signer.verifierKey] }),
      [signer],
    );
    await log.append({
      kind: 'log',
      subject: 'lastmile',
      operation: KEY_LIST_OPERATION,
      decision: 'allow',
      detail: { list },
    });
    await log.reader.loadKeyLists();
    log.setSigner(next);
    return next;
  }

  asBroker(subject = SETTLE, more: Partial<Disclosure> = {}): FetchTrailPage {
    const ask = pagesOf(this.log, subject, this.kept, more);
    return async (question) => {
      const page = await ask(question);
      this.pages.push(page.content.length);
      return page;
    };
  }

  /** Exports the period between these minutes, after advancing the clock to its end. */
  async bundle(from = 0, to = 60, broker = this.asBroker()): Promise<Buffer> {
    if (this.now < minute(to)) this.now = minute(to);
    return await buffer((await fetchBundle([broker], { from: minute(from), to: minute(to) })).chunks);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.log.close();
  }
}

/** Serves pages as a broker does for an unrestricted role. */
export function pagesOf(
  log: Sequencer,
  subject: string,
  kept: ReadonlyMap<string, Uint8Array>,
  more: Partial<Disclosure> = {},
): FetchTrailPage {
  const disclosure: Disclosure = {
    isShown: () => true,
    attachment: async ({ type, name }) =>
      type === 'cited' ? await log.reader.getEntry(Number(name)) : kept.get(name),
    ...more,
  };
  return async ({ since = '', until, pageToken }) => {
    const question = pageToken === undefined ? { since, until: until || undefined } : { pageToken };
    return { ...(await exportPage(log, { subject, ...question }, disclosure)), subject, verifierKeys: [] };
  };
}
