import { execFileSync } from 'node:child_process';
import { hash, verify } from 'node:crypto';
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import { entries, operator, PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { approver, startTreasury, type Treasury, writeProfiles } from './treasury.ts';

const KEY = 'release/es256';
const rule = (id: string, alternative: string, terms: string) =>
  `  - { id: ${id}, workloads: ["${PAYMENTS}"], keys: ["release/*"], operations: [sign], quorum: { approvals: 1, of: treasury, within: 1h, ${terms} }, alternatives: [${alternative}] }\n`;

let treasury: Treasury;
let client: LastmileClient;

beforeAll(async () => {
  treasury = await startTreasury(async (directory) =>
    appendFileSync(
      join(directory, 'policy.yaml'),
      rule('grant', 'list', 'covers: rule, uses: 9') + rule('list', 'grant', 'covers: manifest'),
    ),
  );
  client = await workload(treasury.instance, 'payments');
  await using admin = await operator(treasury.instance);
  for (const algorithm of ['ES256', 'ES384', 'Ed25519'])
    await admin.admin('CreateKey', {
      key: `release/${algorithm.toLowerCase()}`,
      purpose: 'sign',
      tokens: ['a'],
      algorithms: [algorithm],
    });
});
afterAll(async () => {
  client?.close();
  await treasury?.instance.stop();
});

const file = (name: string) => join(treasury.instance.directory, name);
const run = (as: string, ...args: string[]) => lastmile(treasury.instance, [...args, '--as', as]);
const signFiles = (...args: string[]) => run('payments', 'sign-files', ...args);
const WAIT = ['--wait-for-approval', '4m'];

function release(directory: string) {
  mkdirSync(file(directory));
  const names = ['a.tar', '<b> b.zip', 'c.rpm'];
  const paths = names.map((name) => file(`${directory}/${name}`));
  for (const path of paths) writeFileSync(path, path);
  const [list, text] = [
    file(`${directory}/SUMS`),
    String(execFileSync('sha256sum', names, { cwd: file(directory) })),
  ];
  writeFileSync(list, text);
  return { paths, list, text };
}

async function approveNext(before?: () => void) {
  await using bob = await approver(treasury.instance, 'bob');
  const open = async () =>
    (await bob.approvals('List', {})).approvals.find(
      ({ state, act }) => state === 'open' && act.includes('manifest'),
    );
  await expect.poll(open).toBeDefined();
  before?.();
  const { id } = (await open())!;
  await run('bob', 'approvals', 'show', id, '--attachment', file(`${id}.sums`));
  const voted = await run(
    'bob',
    'approvals',
    'approve',
    id,
    '--attachment',
    file(`${id}.sums`),
    '--yes',
    '--jws-key',
    file('approvers/bob.pem'),
  );
  expect(voted).toMatchObject({ code: 0 });
  return voted.err;
}

describe('lastmile sign-files', () => {
  it.each([
    ['es256', 'sha256'],
    ['es384', 'sha384'],
    ['ed25519', null],
  ])(
    'signs every file with %s after one approval, and `audit show` gives the name of a signed file',
    async (name, digest) => {
      const { paths } = release(name);
      const key = `release/${name}`;
      const [signed, shown] = await Promise.all([signFiles(key, ...paths, ...WAIT, '--json'), approveNext()]);
      expect(signed).toMatchObject({ code: 0 });
      expect(shown).toContain(hash(digest ?? 'sha256', paths[0]!).slice(0, 64));
      const { pem } = await client.getPublicKey({ key });
      const publicKey = {
        key: pem,
        dsaEncoding: 'ieee-p1363',
      } as const;
      for (const path of paths)
        expect(verify(digest, readFileSync(path), publicKey, readFileSync(`${path}.sig`))).toBe(true);
      const entry = await run(
        'auditor',
        'audit',
        'show',
        String(JSON.parse(signed.out).files[2].log.leafIndex),
        '--policy',
        file('policy.yaml'),
      );
      expect(entry).toMatchObject({
        code: 0,
        out: expect.stringContaining(`the approved list names it ${paths[2]}`),
      });
    },
  );

  it('a key rotation does not wait for a finished `sign-files` run to fetch the new public key', async () => {
    const key = 'release/rotated';
    await using admin = await operator(treasury.instance);
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
    const [signed] = await Promise.all([signFiles(key, file('policy.yaml'), ...WAIT), approveNext()]);
    expect(signed).toMatchObject({ code: 0 });
    expect(await run('operator', 'keys', 'rotate', key, '--reason', 'old', '--overlap', '1s')).toMatchObject({
      code: 0,
    });
    await expect.poll(async () => (await client.getPublicKey({ key, passive: true })).version).toBe(2);
  });

  it('reports a file that changed while awaiting approval, and signs it after it is restored and approved again', async () => {
    const { paths, list } = release('changed');
    const [first] = await Promise.all([
      signFiles(KEY, '--list', list, ...WAIT),
      approveNext(() => writeFileSync(paths[0]!, 'other')),
    ]);
    expect(first).toMatchObject({ code: 4, err: expect.stringContaining('a.tar` has changed') });
    expect(existsSync(`${paths[0]}.sig`)).toBe(false);
    writeFileSync(paths[0]!, paths[0]!);
    expect((await signFiles(KEY, '--list', list)).err).toMatch(/1 of the files[\s\S]*APPROVAL_REQUIRED/);
    await approveNext();
    expect(await signFiles(KEY, '--list', list)).toMatchObject({ code: 0 });
    expect(paths.map((path) => existsSync(`${path}.sig`))).toEqual([true, true, true]);
  });

  it('reads a UTF-16 checksum list from PowerShell, and a retry with the same request ID needs no second approval', async () => {
    const { paths, list, text } = release('windows');
    writeFileSync(
      list,
      `\ufeff${text.replaceAll(/(\w+) {2}(.*)/g, (_all, hex, name) => `SHA256  ${hex.toUpperCase()}  D:\\build\\${name}\r`)}`,
      'utf16le',
    );
    const args = ['--list', list, '--request-id', 'release-run-12345', '--out-dir', file('signatures')];
    const [first] = await Promise.all([signFiles(KEY, paths[1]!, ...args, ...WAIT), approveNext()]);
    expect(first).toMatchObject({ code: 0 });
    expect(await signFiles(KEY, ...args)).toMatchObject({ code: 0 });
    expect(readdirSync(file('signatures'))).toHaveLength(3);
  });

  it('rejects a file that is given twice or is missing from the checksum list, and the broker also denies unlisted content', async () => {
    const { paths, list, text } = release('refused');
    expect((await signFiles(KEY, 'other.bin', '--list', list)).err).toContain(
      '`other.bin` is not in the list',
    );
    expect((await signFiles(KEY, paths[0]!, paths[0]!)).err).toContain('a.tar` twice');
    expect(await refusal(client.sign({ key: KEY, message: 'other', manifest: text }))).toMatchObject({
      reason: 'POLICY_DENIED',
      message: expect.stringContaining('not in the list'),
    });
    expect((await refusal(client.sign({ key: KEY, message: 'other' }))).reason).toBe('APPROVAL_REQUIRED');
  });

  it('stores the approved checksum list once, and includes it in audit bundles and backups after the approval has closed', async () => {
    const list = readFileSync(file('changed/SUMS'));
    const digest = hash('sha256', list);
    expect((await run('auditor', 'audit', 'evidence', digest)).out).toContain(String(list));
    expect(
      await run(
        'auditor',
        'audit',
        'bundle',
        '--workload',
        PAYMENTS,
        '--from',
        '1h',
        '--out',
        file('bundle'),
      ),
    ).toMatchObject({ code: 0 });
    await using auditor = await operator(treasury.instance, 'auditor');
    expect((await entries(auditor, { key: KEY })).map((entry) => entry.credential)).toContain(digest);
    const { verifierKey } = await auditor.audit('GetCheckpoint', {});
    const report = JSON.parse(
      await runLastmile(['audit', 'verify', file('bundle'), '--verifier-key', verifierKey, '--json']),
    );
    expect(report.logs[0]).toMatchObject({ approved: 19, lacking: { approval: 0, evidence: 0 } });
    expect(await run('operator', 'backup', 'create', file('../backup'))).toMatchObject({ code: 0 });
    expect(String(execFileSync('grep', ['-rh', `^${digest} `, file('../backup')]))).toBe(
      `${digest} ${list.toString('base64url')}\n`,
    );
  });

  it('requests one new approval for the whole file list if a policy change voided the first before a retry', async () => {
    const { paths, list } = release('voided');
    const args = ['--list', list, '--request-id', 'release-run-67890', ...WAIT];
    const [first] = await Promise.all([signFiles(KEY, paths[0]!, ...args), approveNext()]);
    expect(first).toMatchObject({ code: 0 });
    // Another group changes the rule's authority, and the restart empties the response cache.
    writeFileSync(
      file('policy.yaml'),
      readFileSync(file('policy.yaml'), 'utf8').replace('[alice, bob, carol]', '[bob, carol]'),
    );
    await treasury.instance.end();
    treasury.instance = await treasury.instance.serveAgain();
    await writeProfiles(treasury.instance);
    const [second] = await Promise.all([signFiles(KEY, ...args), approveNext()]);
    expect(second).toMatchObject({ code: 0 });
    expect(paths.map((path) => existsSync(`${path}.sig`))).toEqual([true, true, true]);
  });
});
