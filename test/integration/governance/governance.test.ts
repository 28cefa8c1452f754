import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import type { LastmileError } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, PAYMENTS, refusal, untilStatus } from '../../fakes/instance/instance-clients.ts';
import {
  approve,
  type InstancePerson,
  lastmile,
  lastmileJson,
  makePerson,
  OPERATOR,
  reject,
} from '../../fakes/instance/instance-people.ts';
import { guardingOnlyYaml } from '../../fakes/policy/lifecycle-methods.ts';

/**
 * Tests policy governance on a real broker: two of three approvers, one of whom is the proposing operator. The tests
 * run in order, and each starts from the policy that the previous one left active.
 */
let instance: RunningInstance;
let admin: ControlClient;
let alice: InstancePerson;
let bob: InstancePerson;
/** The operator, who is an approver as well. */
let proposer: InstancePerson;
/** The active policy. */
let current: string;

interface Proposed {
  readonly policyHash: string;
  readonly approval: string;
  readonly approved: boolean;
  readonly differences: readonly string[];
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      alice = await makePerson(directory, 'alice');
      bob = await makePerson(directory, 'bob');
      proposer = await makePerson(directory, OPERATOR.id, OPERATOR.spiffeId);
      await appendFile(
        join(directory, 'policy.yaml'),
        `
approvers:
${alice.block}${bob.block}${proposer.block}
groups:
  security: [alice, bob, operator]
governance: { approvals: 2, of: security, within: 1h, methods: [jws] }
lifecycle:
  - id: vault-keys
    ${guardingOnlyYaml(['Admin.CreateKey'], '\n    ')}
    keys: ["vault/**"]
    quorum: { approvals: 1, of: security, within: 1h }
`,
      );
    },
  });
  current = await readFile(file('policy.yaml'), 'utf8');
});
afterAll(() => instance?.stop());
beforeEach(async () => {
  admin = await operator(instance);
});
afterEach(() => admin.close());

const file = (name: string): string => join(instance.directory, name);
/** Returns the policy with one additional rule. */
const withRule = (id: string, policy = current): string =>
  policy.replace(
    '\nrules:\n',
    `\nrules:\n  - { id: ${id}, workloads: ["${PAYMENTS}"], keys: ["${id}/**"], operations: [sign] }\n`,
  );

async function propose(text: string): Promise<Proposed> {
  await writeFile(file('next.yaml'), text);
  return lastmileJson(instance, ['policy', 'propose', file('next.yaml'), '--reason', 'CHG-7']);
}

const activate = (hash: string) =>
  admin.admin('ActivatePolicy', { policyHash: hash, reason: 'CHG-7 is agreed' });
const inForce = async (): Promise<string> => (await admin.admin('GetStatus', {})).policyHash;

async function again(): Promise<void> {
  admin.close();
  await instance.end();
  instance = await instance.serveAgain();
  admin = await operator(instance);
}

describe('an edited policy file when policy changes need approval', () => {
  it('the broker does not apply the edit, even after a reload or restart, and `status` reports why', async () => {
    const before = await inForce();
    await writeFile(file('policy.yaml'), withRule('mallory'));
    await untilStatus(admin, ({ policyRefusal }) => policyRefusal.includes('governance'));
    expect(await inForce()).toBe(before);
    const reloaded = await lastmile(instance, ['policy', 'reload']);
    expect([reloaded.code, reloaded.err]).toEqual([1, expect.stringContaining('governance')]);
    await again();
    const status = await admin.admin('GetStatus', {});
    expect(status).toMatchObject({
      policyHash: before,
      policyRefusal: expect.stringContaining('governance'),
    });
    expect(status.warnings).toContainEqual(expect.stringContaining('policy file was not applied'));
    expect((await admin.admin('GetPolicy', { policyHash: '' })).content.toString('utf8')).toBe(current);
  });

  it('the broker does not apply an edit that deletes the `governance` section', async () => {
    const before = await inForce();
    await writeFile(file('policy.yaml'), current.replace(/^governance:.*\n/m, ''));
    await again();
    expect(await inForce()).toBe(before);
    // Restoring the active policy's text clears the refusal.
    await writeFile(file('policy.yaml'), current);
    await untilStatus(admin, ({ policyRefusal }) => policyRefusal === '');
  });
});

describe('a proposed policy', () => {
  it('activation needs two approvers, other than the proposer, to approve that exact change', async () => {
    const before = await inForce();
    const [next, other] = [withRule('wanted'), withRule('unwanted')];
    const proposed = await propose(next);
    expect(proposed.approved).toBe(false);
    expect(proposed.differences).toContainEqual(`${PAYMENTS} gains sign with wanted/**, by wanted`);
    const rival = await propose(other);
    expect(rival.approval).not.toBe(proposed.approval);

    // Approvers see the diff, and the proposer cannot vote.
    const shown = await lastmile(instance, ['approvals', 'show', proposed.approval, '--as', 'alice']);
    // Long lines of the approval request are wrapped with a continuation marker.
    expect(shown.out.replaceAll('\n  |>', '')).toContain(proposed.policyHash);
    expect(shown.out).toContain('wanted');
    const own = await approve(instance, proposer, proposed.approval);
    expect([own.code, own.err]).toEqual([1, expect.stringContaining('POLICY_DENIED')]);

    const pending = await refusal(activate(proposed.policyHash));
    expect(pending).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      metadata: { approval: proposed.approval },
    });
    expect(await approve(instance, alice, proposed.approval)).toMatchObject({ code: 0 });
    const twice = await approve(instance, alice, proposed.approval);
    expect([twice.code, twice.err]).toEqual([1, expect.stringContaining('each approver votes once')]);
    expect((await refusal(activate(proposed.policyHash))).metadata['approval']).toBe(proposed.approval);

    // The audited vote signs this approval request, so it is invalid for the rival proposal.
    const [vote] = await entries(admin, {
      kind: 'approval',
      operation: 'Approvals.Approve',
      decision: 'allow',
    });
    const { signature = '' } = (vote?.detail?.['signature'] ?? {}) as { readonly signature?: string };
    expect(signature.split('.')).toHaveLength(3);
    await writeFile(file('vote.jws'), signature);
    const replayed = await lastmile(instance, [
      ...['approvals', 'approve', rival.approval, '--as', 'bob'],
      ...['--approver', 'alice', '--signature', file('vote.jws')],
    ]);
    expect([replayed.code, replayed.err]).toEqual([
      1,
      expect.stringContaining('the key is not enrolled, or the signed bytes differ'),
    ]);

    expect(await approve(instance, bob, proposed.approval)).toMatchObject({ code: 0 });
    const unknown = await refusal(activate(`sha256:${'ab'.repeat(32)}`));
    expect(unknown.reason).toBe('REQUEST_INVALID');
    expect((await refusal(activate(rival.policyHash))).metadata['approval']).toBe(rival.approval);
    expect(await inForce()).toBe(before);

    const done = await lastmileJson<{ policyHash: string }>(instance, [
      ...['policy', 'activate', '--hash', proposed.policyHash, '--reason', 'CHG-7 is agreed'],
    ]);
    expect(done.policyHash).toBe(proposed.policyHash);
    expect(await readFile(file('policy.yaml'), 'utf8')).toBe(next);
    current = next;

    const votes = await entries(admin, {
      kind: 'approval',
      operation: 'Approvals.Approve',
      decision: 'allow',
    });
    const [activation] = await entries(admin, { kind: 'policy', operation: 'activate', decision: 'allow' });
    expect(activation?.detail).toMatchObject({
      before,
      after: proposed.policyHash,
      by: OPERATOR.spiffeId,
      governed: true,
      approval: { id: proposed.approval, use: 1, votes: votes.map(({ leaf }) => leaf).reverse() },
    });
    expect(votes).toHaveLength(2);
    await again();
    expect(await inForce()).toBe(proposed.policyHash);
  });

  it('activation needs a new approval if the active policy has changed or the earlier approval was already used', async () => {
    const [used] = await entries(admin, { kind: 'policy', operation: 'activate', decision: 'allow' });
    const { before = '', approval } = (used?.detail ?? {}) as {
      before?: string;
      approval?: { readonly id: string };
    };
    expect(approval?.id).toMatch(/^[0-9a-f]{32}$/);
    // A rollback is also a change, and the earlier approval does not cover it.
    const back = await refusal(activate(before));
    expect(back.reason).toBe('APPROVAL_REQUIRED');
    expect(back.metadata['approval']).not.toBe(approval?.id);

    const rival = await propose(withRule('unwanted'));
    const listed = await lastmileJson<readonly { id: string; act: string }[]>(instance, [
      ...['approvals', 'list', '--as', 'alice'],
    ]);
    // The request that was made from the earlier policy has closed as outdated.
    expect(listed.filter(({ act }) => act.includes(`in force: ${before}`))).toEqual([]);
    const still: LastmileError = await refusal(activate(rival.policyHash));
    expect(still.metadata['approval']).toBe(rival.approval);
  });
});

describe('keys that a `lifecycle` approval rule covers', () => {
  const create = (key: string, more: readonly string[] = ['--algorithm', 'ES256']) =>
    lastmile(instance, ['keys', 'create', key, '--purpose', 'sign', ...more, '--json']);

  it('creates a key only after approval, and only with the approved parameters', async () => {
    const refused = await create('vault/root');
    expect(refused.code).toBe(1);
    const { error } = JSON.parse(refused.err) as { error: { reason: string; approval: string } };
    expect(error.reason).toBe('APPROVAL_REQUIRED');
    expect(await approve(instance, proposer, error.approval)).toMatchObject({ code: 1 });
    expect(await approve(instance, alice, error.approval)).toMatchObject({ code: 0 });

    for (const [key, algorithm] of [
      ['vault/other', 'ES256'],
      ['vault/root', 'ES384'],
    ] as const) {
      const another = await create(key, ['--algorithm', algorithm]);
      expect(another.code).toBe(1);
      const other = (JSON.parse(another.err) as { error: { reason: string; approval: string } }).error;
      expect(other.reason).toBe('APPROVAL_REQUIRED');
      expect(other.approval).not.toBe(error.approval);
    }
    expect(
      (await admin.admin('ListKeyVersions', {})).keys.filter(({ key }) => key.startsWith('vault/')),
    ).toEqual([]);

    expect(await create('vault/root')).toMatchObject({ code: 0 });
    const made = (await admin.admin('ListKeyVersions', {})).keys.filter(({ key }) =>
      key.startsWith('vault/'),
    );
    expect(made.map(({ key, version, algorithms }) => [key, version, algorithms])).toEqual([
      ['vault/root', 1, ['ES256']],
    ]);
    const [entry] = await entries(admin, {
      key: 'vault/root',
      operation: 'Admin.CreateKey',
      decision: 'allow',
    });
    expect(entry).toMatchObject({
      performed: 'yes',
      detail: { approval: { id: error.approval, use: 1, votes: [expect.any(Number)] } },
    });
    // Keys with other names need no approval.
    expect(await create('open/key')).toMatchObject({ code: 0 });
  });
});

describe("the policy's `governance` approval requirement", () => {
  it("removing `governance` needs the current quorum's approval, and votes survive a restart", async () => {
    const next = current.replace(/^governance:.*\n/m, '');
    const proposed = await propose(next);
    expect(proposed.differences).toContainEqual(expect.stringMatching(/governance/));
    expect(await approve(instance, alice, proposed.approval)).toMatchObject({ code: 0 });
    await again();
    expect((await refusal(activate(proposed.policyHash))).metadata['approval']).toBe(proposed.approval);
    expect(await approve(instance, bob, proposed.approval)).toMatchObject({ code: 0 });
    await activate(proposed.policyHash);
    expect(await readFile(file('policy.yaml'), 'utf8')).toBe(next);
    // The file is authoritative again, and write access to it is enough to restore governance.
    const governed = (await admin.admin('ListPolicies', { limit: 10 })).activations[1]?.policyHash;
    await writeFile(file('policy.yaml'), current);
    await untilStatus(admin, ({ policyHash }) => policyHash === governed);
    await writeFile(file('policy.yaml'), next);
    await untilStatus(admin, ({ policyRefusal }) => policyRefusal.includes('governance'));
  });

  it('a proposed policy that one approver rejected can no longer be approved or activated', async () => {
    const proposed = await propose(withRule('rejected'));
    expect(await approve(instance, alice, proposed.approval)).toMatchObject({ code: 0 });
    expect(await reject(instance, bob, proposed.approval, 'not before the audit')).toMatchObject({ code: 0 });
    const late = await approve(instance, alice, proposed.approval);
    expect([late.code, late.err]).toEqual([1, expect.stringContaining('rejected')]);
    expect(['APPROVAL_REQUIRED', 'RATE_LIMITED']).toContain(
      (await refusal(activate(proposed.policyHash))).reason,
    );
    expect(await inForce()).not.toBe(proposed.policyHash);
    const [entry] = await entries(admin, { kind: 'approval', operation: 'Approvals.Reject' });
    expect(entry?.detail).toMatchObject({
      approval: proposed.approval,
      approver: 'bob',
      why: 'not before the audit',
    });
  });
});
