/**
 * Simulates one cluster broker's limits, guards and idempotency in memory. Follows the steps of `useKey`, without
 * a token.
 */

import { hash } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Approvals } from '../../../broker/approvals/request/approval-requirement.ts';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { parseEntry } from '../../../broker/audit/entry/entry-format.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import { type Enforcement, openEnforcement } from '../../../broker/keyuse/enforcement/open-enforcement.ts';
import { ResponseCache } from '../../../broker/keyuse/idempotency/response-cache.ts';
import type { Performed } from '../../../broker/proto/reasons.ts';
import { StateDifferences } from '../../../broker/server/recovery/differences.ts';
import type { Allowance } from '../../../policy/decision.ts';
import { formatEntry } from '../audit/entry-text.ts';
import { FakeLog } from '../audit/fake-log.ts';
import type { MemoryMember } from '../cluster/memory-cluster.ts';
import { callerOf, callFor } from './key-use-fixture.ts';

interface Asked {
  /** A second matching rule. */
  readonly next?: Partial<Allowance>;
  readonly content?: string;
  /** The request id. Empty if there is none. */
  readonly id?: Uint8Array;
  /** True if the broker builds the signed content, including a random value. */
  readonly isBuilt?: boolean;
  /** Runs between the reservation of limits and that of the content. */
  readonly whileQueued?: () => Promise<void>;
  /** The simulated outcome on the token. */
  readonly token?: () => Performed | Promise<Performed>;
}

export class Consuming {
  readonly member: MemoryMember;
  readonly log: FakeLog;
  readonly differences: StateDifferences;
  /** The contents signed so far. */
  readonly signed: string[] = [];
  readonly #open: Enforcement;
  readonly #answers: ResponseCache;
  readonly #directory: string;

  private constructor(
    { member, log, differences }: Pick<Consuming, 'member' | 'log' | 'differences'>,
    open: Enforcement,
    directory: string,
  ) {
    this.member = member;
    this.log = log;
    this.differences = differences;
    this.#open = open;
    this.#directory = directory;
    this.#answers = new ResponseCache({
      requests: open.requests,
      now: Date.now,
      refuse: async (_caller, _call, _method, failure) => failure,
    });
  }

  /** @param log the audit log of a previous run */
  static async open(member: MemoryMember, log: FakeLog = new FakeLog()): Promise<Consuming> {
    const directory = mkdtempSync(join(tmpdir(), 'lastmile-consuming-'));
    const differences = new StateDifferences();
    const bytesOf = (leaf: number) =>
      Buffer.from(
        formatEntry(log.entries[leaf]!, { leaf, time: new Date().toISOString(), salt: '', seq: 0, prev: '' }),
      );
    const reader = {
      getEntry: async (leaf: number) => bytesOf(leaf),
      async *read(from: number) {
        for (let leafIndex = from; leafIndex < log.size; leafIndex++)
          yield { leafIndex, bytes: bytesOf(leafIndex), entry: parseEntry(bytesOf(leafIndex)) };
      },
    };
    const open = await openEnforcement({
      ...member,
      audit: Object.assign(log, { reader }),
      stateDirectory: directory,
      approvals: {} as Approvals,
      differences,
      log: () => undefined,
    });
    return new Consuming({ member, log, differences }, open, directory);
  }

  get clock(): Enforcement['clock'] {
    return this.#open.clock;
  }

  /** @returns the signed content, or the refusal reason */
  async sign(costs: Partial<Allowance>, asked: Asked = {}): Promise<string> {
    const { content = 'a', id = Buffer.alloc(0), isBuilt = false, token = () => 'yes' } = asked;
    const allowance = { rule: 'r', limits: [], guards: [], isOpenAt: () => true, ...costs };
    const next = asked.next ? [{ ...allowance, rule: 'next', limits: [], ...asked.next }] : [];
    const { enforcer } = this.#open;
    const caller = callerOf();
    const call = callFor();
    const run = async () => {
      const { request } = call;
      if (isBuilt && request !== undefined) request.origin = 'generated';
      const consumed = await enforcer.take({
        decision: { effect: 'allow', rule: 'r', policyHash: '', alternatives: [allowance, ...next] },
        identity: caller.identity,
        key: 'app/k',
        bytes: content.length,
        isEmergency: false,
        approvalRequirement: () => {
          throw new Error('nobody has to agree');
        },
        request,
      });
      await asked.whileQueued?.();
      let signed = content;
      if (isBuilt && request !== undefined) {
        request.randoms[0] ??= Buffer.from(this.member.cluster.origin);
        signed += ` built by ${Buffer.from(request.randoms[0])}`;
      }
      try {
        await consumed.reserve(() => hash('sha256', signed, 'buffer'), 'one');
      } catch (error) {
        await consumed.settle('no');
        throw error;
      }
      const performed = await token();
      await consumed.settle(performed);
      if (performed === 'no') throw new Failure('TOKEN_UNREACHABLE', 'no token');
      this.signed.push(signed);
      const draft: EntryDraft = {
        kind: 'key-use',
        subject: caller.identity.spiffeId.id,
        operation: 'sign',
        decision: 'allow',
        performed,
        key: 'app/k',
        inputs: { charges: consumed.charges, guards: consumed.guards },
      };
      const { leafIndex } = await this.log.append(draft);
      enforcer.recorded(leafIndex, draft);
      request?.used(consumed.record, [], leafIndex);
      if (request !== undefined) request.released = { bytes: 0, handOut: async () => undefined };
      return { signed };
    };
    const request = {
      id,
      method: 'KeyUse.Sign',
      isSecret: false,
      digests: () => ({ digest: hash('sha256', content, 'base64url') }),
    };
    try {
      return (await this.#answers.once(caller, call, request, run)).signed;
    } catch (error) {
      if (error instanceof Failure) return error.reason;
      throw error;
    }
  }

  async close(): Promise<void> {
    this.#answers.close();
    await this.#open.close();
    rmSync(this.#directory, { recursive: true });
  }
}
