import { createHash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  ApprovalFixture,
  approvalRequirement,
  SETTLE,
  START,
} from '../../../../../test/fakes/approvals/approval-fixture.ts';
import { ANNA, BEN, CLEO, person, policyOf } from '../../../../../test/fakes/approvals/quorum-policy.ts';
import { rejectionOf } from '../../../../../test/fakes/runner/rejection.ts';
import type { LoggedValue, ProvenEntry } from '../../../../approvals/audit/logged-use.ts';
import { signatureDigest } from '../../../../approvals/signatures/vote-signature.ts';
import { canonicalize } from '../../../../audit/entry/canonical.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import {
  type ApprovalSources,
  formatApprovalCheck,
  requireValidApproval,
  verifyEntryApproval,
} from './audit-approvals.ts';

/** The policy file enrols the fixture's approvers, so the signers match the enrolled keys. */
let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

const policyFile = (): Uint8Array => {
  const people = fixture.people.map(({ id, key }) => person(id, key.publicKey));
  const rule = { id: 'treasury-moves-funds', workloads: [SETTLE] };
  return policyOf({ approvals: 2, of: 'treasury', within: '15m' }, rule, {
    approvers: people,
    groups: { treasury: fixture.people.map(({ id }) => id) },
  });
};

const hashOf = (bytes: Uint8Array): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`;

async function used(): Promise<{
  readonly use: ProvenEntry;
  readonly sources: ApprovalSources;
  readonly policy: Uint8Array;
}> {
  const policy = policyFile();
  const hash = hashOf(policy);
  const asked = approvalRequirement('pay 1');
  const id = await fixture.ask(asked);
  await fixture.approve(id, 0, 1);
  const { record } = await fixture.service.take(asked);
  const input = {
    kind: 'message',
    bytes: 5,
    sha256: createHash('sha256').update('pay 1').digest('base64url'),
  };
  const entry = {
    kind: 'key-use',
    time: new Date(START).toISOString(),
    subject: SETTLE,
    operation: 'sign',
    key: asked.key,
    algorithm: 'ES256',
    rule: asked.allowance.rule,
    policy: hash,
    input,
    inputs: {
      at: START,
      bytes: 5,
      content: 'message',
      evidence: [],
      peer: '',
      approval: { ...(record as object), policy: hash },
    },
  };
  const sources: ApprovalSources = {
    origin: fixture.log.origin,
    entry: async (leafIndex) => {
      const logged = JSON.parse(canonicalize(fixture.log.entries[leafIndex])) as LoggedValue;
      return { leafIndex, entry: { ...logged, time: new Date(START).toISOString() } };
    },
    policy: async () => policy,
  };
  return { use: { leafIndex: 99, entry }, sources, policy };
}

describe('verifying an approved key use whose entry has fewer approval details', () => {
  async function legacy(change = {}) {
    const { use, sources } = await used();
    const { id, votes, use: number } = use.entry.inputs.approval;
    const signatures = [];
    for (const leaf of votes)
      signatures.push(signatureDigest((await sources.entry(leaf)).entry.detail.signature));
    const inputs = {
      ...use.entry.inputs,
      approval: { id, use: number, votes, signatures, emergency: false },
    };
    return { use: { ...use, entry: { ...use.entry, inputs, ...change } }, sources };
  }

  it('passes and lists the fields that the entry does not record', async () => {
    const { use, sources } = await legacy();
    const checked = await verifyEntryApproval(use, sources);
    expect(() => requireValidApproval(checked)).not.toThrow();
    expect(formatApprovalCheck(checked)).toMatch(
      /alice.*verifies\n.*bob.*verifies\n.*did not record it: .*authority\n$/,
    );
    const withoutPolicy = await verifyEntryApproval(use, { ...sources, policy: async () => undefined });
    expect(() => requireValidApproval(withoutPolicy)).not.toThrow();
    expect(formatApprovalCheck(withoutPolicy)).toContain('the enrolled approvers and the quorum');
  });

  it.each([
    [{ input: { kind: 'message', bytes: 5, sha256: 'A'.repeat(43) } }, EXIT.unverified],
    [{ algorithm: 'ES384' }, EXIT.unverified],
    [{ rule: 'another' }, EXIT.unverified],
    [{ input: undefined }, EXIT.incomplete],
    [{ policy: undefined }, EXIT.incomplete],
  ])('fails or reports an incomplete check if the entry is changed to %j', async (change, exitCode) => {
    const { use, sources } = await legacy(change);
    const checked = await verifyEntryApproval(use, sources);
    expect(() => requireValidApproval(checked)).toThrow(expect.objectContaining({ exitCode }));
  });

  it('fails if it has fewer votes than the policy at the time of use required', async () => {
    const bytes = Buffer.from(
      new TextDecoder().decode(policyFile()).replace('"approvals":2', '"approvals":3'),
    );
    const { use, sources } = await legacy({ policy: hashOf(bytes) });
    const checked = await verifyEntryApproval(use, { ...sources, policy: async () => bytes });
    expect(checked.problems).toContain('2 of 3 approvals received');
  });
});

describe('the approval check of an entry', () => {
  it('lists each approver of an audited key use, and confirms that their signature verifies', async () => {
    const { use, sources } = await used();
    const checked = (await verifyEntryApproval(use, sources))!;
    expect(formatApprovalCheck(checked)).toBe(
      'approved by alice (jws, entry 1): the signature verifies\napproved by bob (jws, entry 2): the signature verifies\n',
    );
    expect(() => requireValidApproval(checked)).not.toThrow();
  });

  it('names the mismatched field and exits 4', async () => {
    const { use, sources } = await used();
    const checked = (await verifyEntryApproval(
      { ...use, entry: { ...use.entry, algorithm: 'ES384' } },
      sources,
    ))!;
    expect(formatApprovalCheck(checked)).toContain(
      'the approval does not cover this: the approval request differs in: algorithm\n',
    );
    expect(() => requireValidApproval(checked)).toThrow(
      expect.objectContaining({ exitCode: EXIT.unverified }),
    );
  });

  it('suggests --policy when the policy cannot be fetched', async () => {
    const { use, sources } = await used();
    const checked = (await verifyEntryApproval(use, { ...sources, policy: async () => undefined }))!;
    expect(formatApprovalCheck(checked)).toContain('could not be checked: who was enrolled then\n');
    expect(() => requireValidApproval(checked)).toThrow(
      expect.objectContaining({
        exitCode: EXIT.incomplete,
        advice: expect.stringContaining('--policy FILE'),
      }),
    );
  });

  it('rejects a policy whose hash differs from the entry’s', async () => {
    const { use, sources } = await used();
    const other = policyOf(
      { approvals: 1, of: 'treasury', within: '15m' },
      {},
      { approvers: [person('anna', ANNA), person('ben', BEN), person('cleo', CLEO)] },
    );
    const failure = await rejectionOf(
      verifyEntryApproval(use, { ...sources, policy: async () => other }),
      CliError,
    );
    expect(failure).toMatchObject({
      exitCode: EXIT.unverified,
      message: expect.stringContaining(hashOf(other)),
    });
  });

  it('returns undefined for an entry that used no approval', async () => {
    const { use, sources } = await used();
    expect(
      await verifyEntryApproval({ ...use, entry: { ...use.entry, inputs: {} } }, sources),
    ).toBeUndefined();
  });

  it('enforces the quorum of the policy at the time of use', async () => {
    const { use, sources } = await used();
    const bytes = new TextEncoder().encode(
      new TextDecoder().decode(policyFile()).replace('"approvals":2', '"approvals":3'),
    );
    const entry = structuredClone(use.entry) as { policy: string; inputs: { approval: { policy: string } } };
    entry.policy = entry.inputs.approval.policy = hashOf(bytes);
    const checked = (await verifyEntryApproval(
      { ...use, entry: entry as never },
      { ...sources, policy: async () => bytes },
    ))!;
    expect(formatApprovalCheck(checked)).toContain('2 of 3 approvals received');
  });
});
