/** Runs the revocation and rotation commands of docs/guides/issue-certificates.md in order, on one instance. */

import { spawnSync } from 'node:child_process';
import type { X509Certificate } from 'node:crypto';
import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { type IssuingCa, issuingCa } from '../../fakes/certificates/issuing-ca.ts';
import { renewalPathOf } from '../../fakes/certificates/parent-ca.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { MAIN, type RunningInstance } from '../../fakes/instance/instance.ts';
import { operator, status, workload } from '../../fakes/instance/instance-clients.ts';
import { startPublishingInstance, trustInstance } from '../../fakes/instance/publishing-instance.ts';
import { commandsOf, expectAlarm, expectRemedy } from '../../fakes/monitoring/alarms.ts';
import { until } from '../../fault/broker/harness.ts';

const guide = [
  ...readFileSync(new URL('../../../docs/guides/issue-certificates.md', import.meta.url), 'utf8')
    .split('\n## Publish CRLs')[1]!
    .matchAll(/^lastmile .*/gm),
].flat();
let instance: RunningInstance;
let client: LastmileClient;
let ca: IssuingCa;
let trustAsUsual: () => void;
const leaves: X509Certificate[] = [];

const here = (file = ''): string => join(dirname(instance.directory), file);
const origin = (): string => `https://localhost:${instance.publicationPort}`;
const verdicts = async (): Promise<string> =>
  (await Promise.all(leaves.map((leaf) => ca.verdict(leaf, origin()).catch(String)))).join(' ');

/** By default the next command of the guide. */
function run(line = guide.shift()!, code = 0): string {
  const argv = [MAIN, ...words(line).slice(1), '--timeout', '30'];
  const ended = spawnSync(process.execPath, argv, { cwd: here(), encoding: 'utf8' });
  expect(ended.status, `${line}\n${ended.stderr}`).toBe(code);
  return ended.stdout + ended.stderr;
}

beforeAll(async () => {
  instance = await startPublishingInstance();
  symlinkSync(instance.directory, here('.lastmile'));
  trustAsUsual = trustInstance(instance.directory);
  client = await workload(instance, 'payments');
  ca = await issuingCa({ ...instance, origin: origin() }, client);
});
afterAll(async () => {
  trustAsUsual?.();
  ca?.[Symbol.dispose]();
  await client?.close();
  await instance?.stop();
});

test('OpenSSL rejects a revoked certificate as soon as the command returns', async () => {
  for (let i = 0; i < 3; i++) leaves.push((await ca.issue()).leaf);
  writeFileSync(here('api.pem'), String(leaves[0]));
  expect(run()).toMatch(/DNS:api.example +payments\/ca#1 .*\n3 of 3\n$/);
  expect(run()).toMatch(/^1 revoked\n.*keyCompromise\nCRL \d+ of payments\/ca#1 is served at https:/s);
  expect(await verdicts()).toBe('revoked good good');
  // The guide's serial is unknown, which must not prevent revoking the other one.
  expect(run(`${guide.shift()} --serial ${leaves[1]!.serialNumber}`, 1)).toMatch(
    /1 revoked.*unknown or expired/s,
  );
  expect(run()).toContain('1 would be revoked');
  expect(run(guide[0]!.replace(' --yes', ''), 2)).toContain('--yes');
  expect(await verdicts()).toBe('revoked revoked good');
  // The second run selects nothing, but must still report the missing CRL.
  await using admin = await operator(instance);
  const issuer = { key: 'payments/ca', version: 1, reason: 'incident' };
  await admin.admin('SuspendKeyVersion', issuer);
  for (const _ of [1, 2]) expect(run(guide[0]!, 5)).toContain('cannot sign a CRL');
  await expectRemedy(
    'crl-unsigned',
    async () => (await status(admin)).alarms,
    (found) => {
      for (const command of commandsOf(found)) run(`lastmile ${command.join(' ')}`);
      run();
    },
  );
  leaves.push((await ca.issue()).leaf);
  expect(await verdicts()).toBe('revoked revoked revoked good');
});

test('rotating a CA key prompts the operator to run `keys csr`, and resumes once the parent CA certifies the new version', async () => {
  await using admin = await operator(instance);
  run();
  await until('it waits', async () =>
    JSON.stringify(await admin.admin('ListRotations', {})).includes('lastmile keys csr payments/ca'),
  );
  run();
  await ca.certify(
    Buffer.from(readFileSync(here('payments+ca@2.csr'), 'utf8').replaceAll(/-----.*/g, ''), 'base64'),
  );
  await until('version 2 issues', async () => (await ca.issue()).version === 2, 60_000);
  expect(await ca.verdict((await ca.issue()).leaf)).toBe('good');
  expect(run('lastmile status')).toMatch(/\.crl +payments\/ca#1 +\d+ +3 .*\n.*\.crl +payments\/ca#2/);
  expect(guide).toEqual([]);
});

test('a restarted publication gateway serves the CRLs and renewal information again', async () => {
  await using admin = await operator(instance);
  const pid = async () =>
    (await status(admin)).processes.find(({ role }) => role === 'publication-gateway')!.pid;
  const killed = await pid();
  expect(killed).toBeGreaterThan(0);
  process.kill(killed, 'SIGSTOP');
  const creating = admin.admin('CreateKey', { key: 'minted/new', purpose: 'sign', algorithms: ['ES256'] });
  try {
    const alarms = async () => (await status(admin)).alarms;
    await vi.waitFor(async () => await expectAlarm('publication-gateway-loading', await alarms()), 30_000);
    await vi.waitFor(async () => await expectAlarm('publication-gateway-behind', await alarms()), 30_000);
  } finally {
    process.kill(killed, 'SIGKILL');
  }
  await creating;
  await until('it has ended', async () => (await pid()) !== killed);
  await until('CRLs are served', async () => (await verdicts()) === 'revoked revoked revoked good');
  const response = await fetch(`${origin()}${renewalPathOf(leaves[3]!)}`);
  expect([
    response.status,
    response.headers.get('content-type'),
    response.headers.get('retry-after'),
  ]).toEqual([200, 'application/json', '150']);
});

test('revocations persist and the cRLNumber still increases after an older state directory is restored', async () => {
  const number = async (): Promise<number> => {
    await using admin = await operator(instance);
    return (await status(admin)).publication!.crls.find(({ version }) => version === 1)!.number;
  };
  process.kill(instance.pid, 'SIGSTOP');
  cpSync(join(instance.directory, 'state'), here('older'), { recursive: true });
  process.kill(instance.pid, 'SIGCONT');
  leaves.push((await ca.issue()).leaf);
  run(`lastmile certificates revoke --serial ${leaves[4]!.serialNumber} --reason later`);
  const before = await number();
  await instance.end();
  rmSync(join(instance.directory, 'state'), { recursive: true });
  cpSync(here('older'), join(instance.directory, 'state'), { recursive: true });
  instance = await instance.serveAgain();
  await until('CRLs are served', async () => (await verdicts()) === 'revoked revoked revoked good revoked');
  expect(await number()).toBeGreaterThan(before);
  expect(instance.output()).toContain('an issued certificate, a revocation of a certificate');
});

test('the printed command ends the alarm about a compromised issuer', async () => {
  await using admin = await operator(instance);
  const alarms = async () => (await status(admin)).alarms;
  run('lastmile keys compromise payments/ca@1 --reason stolen');
  await vi.waitFor(async () => expectAlarm('crl-issuer-compromised', await alarms()), 30_000);
  await expectRemedy('crl-issuer-compromised', alarms, (found) => {
    // The issuer's CRL is withdrawn, so only its parent can tell verifiers.
    for (const command of commandsOf(found)) run(`lastmile ${command.join(' ')}`, 5);
  });
});
