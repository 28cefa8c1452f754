import { createHash, randomBytes } from 'node:crypto';
import { appendFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient, RequestContext } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import { entries, operator, PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { approver, KEY, PAGES, startTreasury, type Treasury } from './treasury.ts';

const [CODE, APK, BATCH] = ['release/code', 'release/apk', 'treasury/batch'];
const RULES = `
  - id: release-code
    workloads: ["${PAYMENTS}"]
    keys: ["${CODE}"]
    operations: [sign, verify]
    proof: required
    context: { require: [reason], ticket: ["REL-*"] }
  - id: release-apk
    workloads: ["${PAYMENTS}"]
    keys: ["${APK}"]
    operations: [sign]
    quorum: { approvals: 1, of: treasury, within: 1h, uses: 4, covers: rule, blind: true }
  - id: release-data
    workloads: ["${PAYMENTS}"]
    keys: [release/data]
    operations: [generate-data-key]
    proof: required
    quorum: { approvals: 1, of: treasury, within: 1h, uses: 4, covers: rule }
`;
const RELEASE = { tool: 'apksigner', artefact: 'app-1.apk', reason: 'release "1.0"', ticket: 'REL-1' };

let treasury: Treasury;
let client: LastmileClient;
let admin: ControlClient;
let auditor: ControlClient;

beforeAll(async () => {
  treasury = await startTreasury((directory) => appendFile(join(directory, 'policy.yaml'), RULES));
  client = await workload(treasury.instance, 'payments');
  admin = await operator(treasury.instance);
  auditor = await operator(treasury.instance, 'auditor');
  for (const key of [KEY, CODE, APK, BATCH])
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
  await writeFile(file('message'), 'hello');
});
afterAll(async () => {
  for (const one of [client, admin, auditor]) one?.close();
  await treasury?.instance.stop();
});

const file = (name: string) => join(treasury.instance.directory, name);
const lastmile = (as: string, ...args: string[]) =>
  runLastmile([...args, '--as', as, '--instance', treasury.instance.directory]);
const hello = (key: string) => ({ key, algorithm: 'ES256', message: 'hello' });
const signDigest = (key: string, context?: RequestContext) =>
  client.sign(
    { key, algorithm: 'ES256', digest: createHash('sha256').update(randomBytes(8)).digest() },
    { context },
  );
const entryAt = async (leaf: number) => (await entries(auditor)).find((entry) => entry.leaf === leaf);
const approvalOf = async (call: Promise<unknown>) => {
  const { reason, metadata } = await refusal(call);
  expect(reason).toBe('APPROVAL_REQUIRED');
  return metadata['approval']!;
};
const approve = (id: string) =>
  lastmile('bob', 'approvals', 'approve', id, '--yes', '--jws-key', file('approvers/bob.pem'));

describe('request context', () => {
  it("audits the caller's context merged with the client's defaults, for unary and streamed requests", async () => {
    await using own = await workload(treasury.instance, 'payments', {
      context: { ...RELEASE, reason: 'default' },
    });
    await using stream = own.signStream();
    const context = { reason: 'this call', artefact: '', tool: undefined };
    for (const { log } of [
      await own.sign(hello(CODE), { context }),
      await stream.sign(hello(CODE), { context }),
    ]) {
      const entry = await entryAt(log.leafIndex);
      expect(entry).toHaveProperty('callerContext', {
        tool: 'apksigner',
        reason: 'this call',
        ticket: 'REL-1',
      });
      expect(entry).toHaveProperty('proof', true);
    }
    expect(await entryAt((await client.sign(hello('payments/jwt'))).log.leafIndex)).not.toHaveProperty(
      'callerContext',
    );
  });

  it("rejects a caller's stated reason that is too long or has control characters, and omits it from the audit entry", async () => {
    for (const reason of ['x'.repeat(513), 'a\nb', 'a\u202eb'])
      expect(await refusal(client.sign(hello('payments/jwt'), { context: { reason } }))).toMatchObject({
        reason: 'REQUEST_INVALID',
        message: expect.stringContaining('context `reason`'),
      });
    const [entry] = await entries(auditor, { key: 'payments/jwt', decision: 'deny' });
    expect(entry).toHaveProperty('reason', 'REQUEST_INVALID');
    expect(entry).not.toHaveProperty('callerContext');
    for (const context of [{ artifact: 'a' }, { reason: 1 }, 'why'])
      expect((await refusal(client.sign(hello(CODE), { context: context as never }))).reason).toBe(
        'REQUEST_INVALID',
      );
  });

  it('records the context in the audit entry of a denied request', async () => {
    await refusal(client.sign(hello('billing/none'), { context: RELEASE }));
    expect(await entries(auditor, { key: 'billing/none' })).toMatchObject([
      { decision: 'deny', callerContext: RELEASE },
    ]);
  });

  it('records the context in the audit entry of a decryption that fails on the token', async () => {
    const { key } = (await client.listKeys()).find(({ operations }) => operations.includes('decrypt'))!;
    const { ciphertext } = await client.encrypt({ key, plaintext: 'secret' });
    await refusal(client.decrypt({ key, ciphertext, associatedData: 'wrong' }, { context: RELEASE }));
    expect((await entries(auditor, { key }))[0]).toMatchObject({
      decision: 'allow',
      reason: 'CIPHERTEXT_REJECTED',
      callerContext: RELEASE,
    });
  });

  it('rejects a retry that has the same request_id but a different context', async () => {
    const sign = (ticket: string) =>
      client.sign(hello(CODE), { requestId: 'one-request-id-0001', context: { reason: 'retry', ticket } });
    expect(await sign('REL-2')).toEqual(await sign('REL-2'));
    expect((await refusal(sign('REL-3'))).message).toContain('request_id');
    expect((await entries(auditor, { key: CODE }))[0]).toMatchObject({
      repeats: expect.any(Number),
      callerContext: { ticket: 'REL-2' },
    });
    expect((await entries(auditor, { decision: 'deny' }))[0]).toMatchObject({
      callerContext: { ticket: 'REL-3' },
    });
  });

  it('denies signing a bare digest under an approval rule without `blind: true`, even if the request has a context', async () => {
    for (const key of [KEY, BATCH])
      expect((await refusal(signDigest(key, RELEASE))).reason).toBe('POLICY_DENIED');
  });

  it('a policy rule can require context fields, CLI flags set them, and `audit query` filters by them', async () => {
    const flags = ['--tool', 'cli', '--artefact', 'hello.txt', '--reason', 'by "hand"', '--ticket', 'REL-7'];
    const sign = ['sign', CODE, file('message'), '--out', file('signature')];
    await expect(lastmile('payments', ...sign, '--ticket', 'X-1')).rejects.toThrow(
      /`reason` is missing.*`ticket` must match REL-\*.*policy explain --entry/s,
    );
    await lastmile('payments', ...sign, ...flags);
    expect(
      await lastmile('payments', 'verify', CODE, file('message'), '--signature', file('signature'), ...flags),
    ).toContain('valid');
    const table = await lastmile(
      'auditor',
      'audit',
      'query',
      '--ticket',
      'REL-7',
      '--artefact',
      '*.txt',
      '--tool',
      'cli',
      '--context-reason',
      'by*',
      '--decision',
      'allow',
    );
    expect(table).toContain("CALLER'S CLAIM");
    expect(table.split('\n').filter((line) => line.includes(PAYMENTS))).toEqual([
      expect.stringContaining('tool="cli" artefact="hello.txt" reason="by \\"hand\\"" ticket="REL-7"'),
    ]);
    const explain = [
      'policy',
      'explain',
      '--workload',
      PAYMENTS,
      '--key',
      CODE,
      '--operation',
      'sign',
      '--identity',
      '{evidence: [{kind: x509-svid}], proof: true}',
    ];
    expect(await lastmile('operator', ...explain, ...flags)).toContain('allow, by the rule release-code');
  });

  it('binds a four-use approval to the context that the approver signed, so another artefact needs a new approval', async () => {
    const id = await approvalOf(signDigest(APK, RELEASE));
    const shown = await approve(id);
    expect(shown).toMatch(
      /NOT VERIFIED.*\n {2}tool: +apksigner\n {2}artefact: app-1.apk\n {2}reason: +release "1.0"\n {2}ticket: +REL-1\n/,
    );
    const others = [
      await approvalOf(signDigest(APK, { ...RELEASE, artefact: 'app-2.apk' })),
      await approvalOf(signDigest(APK)),
    ];
    expect(new Set([id, ...others]).size).toBe(3);
    await using bob = await approver(treasury.instance, 'bob');
    expect((await bob.approvals('Get', { id: others[1]! })).approval!.act).not.toContain('context');
    const leaves = [];
    for (let i = 0; i < 4; i++) leaves.push((await signDigest(APK, RELEASE)).log.leafIndex);
    expect(await approvalOf(signDigest(APK, RELEASE))).not.toBe(id);
    expect(
      await lastmile('auditor', 'audit', 'show', String(leaves[3]), '--policy', file('policy.yaml')),
    ).toContain('the signature verifies');
    await lastmile(
      'auditor',
      'audit',
      'bundle',
      '--workload',
      PAYMENTS,
      '--from',
      '1h',
      '--out',
      file('bundle'),
    );
    await writeFile(file('log.vkey'), (await auditor.audit('GetCheckpoint', {})).verifierKey);
    await runLastmile(['audit', 'verify', file('bundle'), '--verifier-key', `@${file('log.vkey')}`]);
  });

  it('shows the approver the encryption context of a data key request, and limits the approval to that context', async () => {
    const key = 'release/data';
    await admin.admin('CreateKey', { key, purpose: 'encrypt', algorithms: ['A256GCM'] });
    const generate = (encryptionContext) => client.generateDataKey({ key, encryptionContext });
    const id = await approvalOf(generate({ customer: 'acme' }));
    expect(await approve(id)).toContain('encryption: only with the context {"customer":"acme"}');
    for (const other of [{ customer: 'other' }, {}]) expect(await approvalOf(generate(other))).not.toBe(id);
    const { log } = await generate({ customer: 'acme' });
    expect(
      await lastmile('auditor', 'audit', 'show', String(log.leafIndex), '--policy', file('policy.yaml')),
    ).toContain('the signature verifies');
  });

  it('binds a single-message approval to the request context, and links to the approval page in the error', async () => {
    const { metadata } = await refusal(client.sign(hello(KEY), { context: { reason: 'one' } }));
    const link = `${PAGES.origin}/#${metadata['approval']}`;
    expect(metadata['link']).toBe(link);
    await using stream = client.signStream();
    const streamed = await refusal(stream.sign(hello(KEY), { context: { reason: 'one' } }));
    expect(streamed.metadata['link']).toBe(link);
    expect(await approvalOf(client.sign(hello(KEY), { context: { reason: 'two' } }))).not.toBe(
      metadata['approval'],
    );
    const sign = ['sign', KEY, file('message'), '--out', file('unsigned'), '--reason', 'one'];
    await expect(lastmile('payments', ...sign)).rejects.toThrow(`Its page is ${link}\n`);
    await expect(lastmile('payments', ...sign, '--wait-for-approval', '1s')).rejects.toThrow(
      `waiting for the approval ${metadata['approval']} at ${link}\n`,
    );
  });
});
