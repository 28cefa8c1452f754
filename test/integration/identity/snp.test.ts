/** Runs "AMD SEV-SNP" of docs/guides/attest-an-enclave.md against a real broker. The processor is a fake under a test root. */

import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { installSnpGuest } from '../../fakes/identity/snp-guest.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { createSnp, SNP_MEASUREMENT } from '../../fakes/snp.ts';

const snp = await createSnp();
let instance: RunningInstance;
let guide: Guide;
const at = (name: string) => join(instance.directory, name);
const run = async (command: string) => (await guide.run(`lastmile ${command}`)).printed;
const attest = () => run('attest --as payments');

beforeAll(async () => {
  instance = await startInstance();
  const cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  writeFileSync(join(cwd, 'README.md'), 'hello');
  writeFileSync(at('root.pem'), snp.rootPem);
  writeFileSync(at('amd-chain.pem'), snp.chainPem);
  writeFileSync(at('amd.crl'), await snp.crl());
  const fill = {
    ...installSnpGuest(snp, join(cwd, 'guest')),
    'type: snp': 'type: snp\n      roots: root.pem',
  };
  guide = new Guide('docs/guides/attest-an-enclave.md', { cwd, fill }).only('AMD SEV-SNP');
});

afterAll(() => instance?.stop());

it('a workload that follows the guide signs with an SEV-SNP report, but not with its SVID alone', async () => {
  for (const step of ['1.', '2.', '3.']) await guide.follow(step);
  expect(await run('sign ledger/signing README.md --out denied.sig --as payments')).toContain(
    'POLICY_DENIED',
  );
  const profile = JSON.parse(readFileSync(at('client/payments.json'), 'utf8'));
  writeFileSync(at('client/payments.json'), JSON.stringify({ ...profile, ...JSON.parse(guide.take('3.')) }));
  const printed = await guide.follow('4.');
  expect(printed).toContain(`claims.vms.measurement == "${SNP_MEASUREMENT}"`);
  expect(printed).toMatch(/sa\/api.*ledger\/signing/);
  expect(guide.left()).toEqual([]);
});

it('a freeze of a chip ID blocks attestations from that chip until it is lifted', async () => {
  expect(await run('freeze claim vms:chip_id=0404 --reason test')).toContain('128 hex digits');
  const claim = `claim vms:chip_id=${'04'.repeat(64)} --reason test`;
  expect(await guide.run(`lastmile freeze ${claim}`)).toMatchObject({ code: 0 });
  expect(await attest()).toMatch(/frozen/i);
  await run(`unfreeze ${claim}`);
  expect(await attest()).toContain('sa/api');
});

it("`config check` reports a truncated CRL, and the broker rejects reports once a new PEM CRL revokes AMD's intermediate", async () => {
  const crl = await snp.crl({ revokesCa: true });
  writeFileSync(at('amd.crl'), crl.subarray(0, -1));
  expect(await run('config check')).toContain('exactly one complete CRL');
  writeFileSync(
    at('amd.crl'),
    `-----BEGIN X509 CRL-----\r\n${crl.toString('base64')}\r\n-----END X509 CRL-----\r\n`,
  );
  await expect.poll(attest, { timeout: 60_000, interval: 500 }).toMatch(/is revoked/);
});
