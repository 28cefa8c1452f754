import { readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { asAuthor } from '../../../broker/cli/broker-files/policy-edit.ts';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  PAYMENTS,
  refusal,
  status,
  workload,
} from '../../fakes/instance/instance-clients.ts';

const message = Buffer.from('a message');
const sign = { key: 'payments/jwt', algorithm: 'ES256', message };

let instance: RunningInstance;
let admin: ControlClient;
let payments: LastmileClient;
let file: string;
let original: string;

beforeAll(async () => {
  instance = await startInstance();
  admin = await operator(instance);
  payments = await workload(instance, 'payments');
  file = join(instance.directory, 'policy.yaml');
  original = await readFile(file, 'utf8');
});

afterAll(async () => {
  payments?.close();
  admin?.close();
  await instance?.stop();
});

const lastmile = (...args: string[]): Promise<string> =>
  runLastmile(['policy', ...args, '--instance', instance.directory]);
const hashInForce = async (): Promise<string> => (await status(admin)).policyHash;

describe('versions of the policy', () => {
  it('keeps every version, and reactivates one by hash', async () => {
    const first = await hashInForce();
    expect(await payments.sign(sign)).toMatchObject({ version: 1 });

    const closed = `${original}
  - id: nobody-signs-now
    effect: deny
    workloads: [${PAYMENTS}]
    keys: [payments/jwt]
    operations: [sign]
`;
    await writeFile(file, closed);
    await admin.admin('ReloadPolicy', {});
    const second = await hashInForce();
    expect(second).not.toBe(first);
    expect(await refusal(payments.sign(sign))).toMatchObject({ reason: 'POLICY_DENIED' });

    // An earlier policy can be shown byte for byte.
    expect(await lastmile('show', '--hash', first)).toBe(original);
    expect(await lastmile('show')).toBe(closed);

    await lastmile('activate', '--hash', first, '--reason', 'INC-12');
    expect(await hashInForce()).toBe(first);
    expect(await readFile(file, 'utf8')).toBe(original);
    expect(await payments.sign(sign)).toMatchObject({ version: 1 });

    const { activations } = JSON.parse(await lastmile('history', '--json')) as {
      activations: { policyHash: string; before: string; by: string; differences: string[] }[];
    };
    expect(activations).toMatchObject([
      { policyHash: first, before: second, by: 'spiffe://example.org/human/operator' },
      { policyHash: second, before: first, by: '' },
      { policyHash: first, before: '', by: '' },
    ]);
    expect(activations[1]?.differences).toContain(
      `${PAYMENTS} loses sign with payments/jwt (ES256): denied by nobody-signs-now`,
    );
    const recorded = await entries(admin, { kind: 'policy' });
    expect(recorded[0]).toMatchObject({ decision: 'allow', detail: { before: second, after: first } });
  });

  it('stores versions in files with mode 0600', async () => {
    const directory = join(instance.directory, 'state', 'policies');
    const names = await readdir(directory);
    expect(names.filter((name) => name.endsWith('.yaml'))).toHaveLength(2);
    for (const name of names) expect((await stat(join(directory, name))).mode & 0o777).toBe(0o600);
  });

  it('rejects an unknown or malformed policy hash', async () => {
    const unknown = { policyHash: `sha256:${'0'.repeat(64)}`, reason: 'try' };
    expect(await refusal(admin.admin('ActivatePolicy', unknown))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    const outside = { policyHash: '../lastmile', reason: 'try' };
    expect(await refusal(admin.admin('ActivatePolicy', outside))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    expect(await refusal(admin.admin('GetPolicy', { policyHash: '../lastmile' }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  });

  it('denies an auditor the methods that announce, propose and activate a policy', async () => {
    const auditor = await operator(instance, 'auditor');
    try {
      for (const method of ['GetPolicy', 'ProposePolicy', 'ActivatePolicy'] as const) {
        expect(await refusal(auditor.admin(method, {}))).toMatchObject({ reason: 'POLICY_DENIED' });
      }
    } finally {
      auditor.close();
    }
  });
});

describe('policy tools that read the audit log', () => {
  it('simulates a policy against audited requests', async () => {
    const stricter = join(instance.directory, 'stricter.yaml');
    await writeFile(
      stricter,
      original.replace('operations: [sign, verify]\n    algorithms: [ES256]', 'operations: [verify]'),
    );
    const report = JSON.parse(await lastmile('simulate', stricter, '--json')) as Record<string, unknown>;
    // The two signatures of the earlier test would be denied, and the denial is unchanged.
    expect(report).toMatchObject({ nowDenied: 2, nowAllowed: 0, stillDenied: 1, cannotReplay: 0 });
    expect(report.flips).toMatchObject([
      { change: 'now denied', workload: PAYMENTS, key: 'payments/jwt', operation: 'sign', requests: 2 },
    ]);
    const [flip] = report.flips as { entries: number[] }[];
    const signatures = (
      await entries(admin, { kind: 'key-use', decision: 'allow', key: 'payments/jwt' })
    ).map(({ leaf }) => leaf);
    expect(flip?.entries).toEqual(signatures.toReversed());
  });

  it('suggests a valid policy that allows the audited requests, online and from the log files', async () => {
    const suggested = await lastmile('suggest');
    expect(suggested).toContain(`- "${PAYMENTS}"`);
    const place = join(instance.directory, 'suggested.yaml');
    await writeFile(place, suggested);
    await runLastmile(['policy', 'check', place]);
    // Reading the log files needs no broker, so the command names none.
    const offline = ['--directory', join(instance.directory, 'audit')];
    const { code, out } = await runCommand(['policy', 'simulate', place, ...offline, '--json']);
    expect(code).toBe(0);
    const report = JSON.parse(out);
    // The signature that a temporary deny rule blocked would be allowed: the names in the rules cannot distinguish it.
    expect(report).toMatchObject({ nowDenied: 0, nowAllowed: 1, stillAllowed: 2, cannotReplay: 0 });
    expect(suggested).toContain('was also denied sign ES256 with payments/jwt once');
  });
});

describe('the author of a change', () => {
  const OPERATOR = 'spiffe://example.org/human/operator';
  const run = (line: string) => runLastmile([...line.split(' '), '--instance', instance.directory]);
  const latest = async () => (await admin.admin('ListPolicies', { limit: 1 })).activations[0];

  it('is who ran the command, as the guide shows', async () => {
    await writeFile(file, original);
    await lastmile('reload');
    await run('workload add orders --key orders/jwt --allow sign');
    const env = { LASTMILE_INSTANCE: instance.directory };
    const guide = new Guide('docs/guides/review-access.md', { cwd: instance.directory, env });
    await guide.only('Who changed access').follow();
    expect(guide.left()).toEqual([]);
    await run('workload remove orders');
    expect(await latest()).toMatchObject({
      by: OPERATOR,
      isAnnounced: false,
      reason: 'remove the workload orders',
    });
    expect(await run('audit grants --workload spiffe://example.org/workload/orders')).toMatch(
      /took\s+access/,
    );
  });

  it('is no mere claim if the caller activated the policy by its hash', async () => {
    const { activations } = await admin.admin('ListPolicies', { limit: 2 });
    await lastmile('activate', '--hash', activations[1].policyHash, '--reason', 'test');
    expect(await latest()).toMatchObject({ by: OPERATOR, isAnnounced: false });
    expect(await lastmile('history', '--limit', '1')).toMatch(/^by: +spiffe:/m);
    await lastmile('activate', '--hash', activations[0].policyHash, '--reason', 'test');
  });

  it('is a claim if the caller announced an edit of the file', async () => {
    const edit = { before: await readFile(file), after: Buffer.from(`${original}# announced\n`) };
    await asAuthor({ client: admin, context: {} }, edit, () => writeFile(file, edit.after));
    await lastmile('reload');
    expect(await lastmile('history', '--limit', '1')).toContain(`\nannounced by: ${OPERATOR}\n`);
  });

  it('is unknown for the first policy', async () => {
    expect(await run(`audit grants --workload ${PAYMENTS}`)).toMatch(/an\s+unknown\s+author/);
    expect(await run(`audit grants --workload ${PAYMENTS}-2`)).toMatch(/^No policy change gave/);
  });

  it('is not who failed to write the same file, reloaded it, or claims it afterwards', async () => {
    const edit = { before: Buffer.from(original), after: Buffer.from(`${original}# by hand\n`) };
    const warnings: string[] = [];
    const caller = { client: admin, context: { warn: (text) => warnings.push(text) } };
    await expect(asAuthor(caller, edit, () => Promise.reject(new Error('read-only')))).rejects.toThrow(
      'read-only',
    );
    await writeFile(file, edit.after);
    await lastmile('reload');
    await asAuthor(caller, edit, () => lastmile('reload'));
    expect(warnings).toEqual([expect.stringContaining('already has this content')]);
    expect(await lastmile('history', '--limit', '1')).toMatch(/^by: +an unknown author/m);
    expect(await refusal(admin.admin('GetPolicy', { edit: { after: 'x' } }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  });
});
