// @module-tag slow

/** Runs docs/guides/attest-a-tpm.md against a real broker and swtpm, then uses its set-up from the SDK and the agent. */

import { hash } from 'node:crypto';
import { appendFileSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { parse } from 'yaml';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { createTpmCa, issueEkCertificate } from '../fakes/identity/ek-certificate.ts';
import { type Swtpm, startSwtpm } from '../fakes/identity/swtpm.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { PAYMENTS, refusal, workload } from '../fakes/instance/instance-clients.ts';
import { putFile } from '../fakes/instance-config.ts';

const ca = await createTpmCa();
let instance: RunningInstance;
let tpm: Swtpm;
let guide: Guide;

beforeAll(async () => {
  tpm = await startSwtpm(ca);
  await tpm.extend(7, 'secure boot');
  instance = await startInstance();
  const cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  writeFileSync(join(cwd, 'manufacturer.pem'), ca.rootPem);
  writeFileSync(join(cwd, 'README.md'), 'a file to sign');
  guide = new Guide('docs/guides/attest-a-tpm.md', {
    cwd,
    env: { PATH: pathWithAgent(), TPM2TOOLS_TCTI: tpm.tcti },
    fill: { 'device:/dev/tpmrm0': tpm.tcti, EK_HEX: tpm.ek },
  });
});

afterAll(async () => {
  await instance?.stop();
  await tpm?.stop();
});

it("the TPM attestation guide's steps for a single machine run as written", async () => {
  for (const step of ['1.', '2.', '3.', '4.']) await guide.follow(step);
});

it('TPMs without an EK certificate can be added to and removed from a 1,000-entry allowlist, and survive a kernel update', async () => {
  await using stack = new AsyncDisposableStack();
  const web = stack.adopt(await startSwtpm(undefined), (one) => one.stop());
  const late = stack.adopt(await startSwtpm(undefined, { algorithm: 'rsa' }), (one) => one.stop());
  for (const machine of [web, late]) await machine.extend(7, 'secure boot');
  await web.extend(4, 'the old kernel');
  const others = Array.from({ length: 999 }, (_, i) => `${hash('sha256', `${i}`)} host-${i}\n`).join('');
  writeFileSync(join(dirname(instance.directory), 'eks.txt'), others);
  await guide.follow('Enrol a fleet', { 'device:/dev/tpmrm0': web.tcti, PCR7_HEX: await web.pcr(7) });
  await web.reboot();
  await web.extend(7, 'secure boot');
  await web.extend(4, 'the new kernel');
  await guide.follow('Update the kernel', { PCR4_HEX: await web.pcr(4) });
  expect(guide.left()).toEqual([]);

  const open = async ({ tcti }) =>
    stack.use(await workload(instance, 'payments', { evidence: { from: 'tpm', tcti }, deadlineMs: 120_000 }));
  const sign = (client) =>
    client.sign({ key: 'fleet/reports', algorithm: 'ES256', message: Buffer.from('a') });
  const leaving = await open(web);
  await sign(leaving);
  await putFile(instance, 'eks.txt', `${others}not a fingerprint`);
  expect((await guide.run('lastmile config check')).printed).toContain(
    'eks.txt:1000 does not start with an EK',
  );
  await sign(leaving);
  await putFile(instance, 'eks.txt', `${others}# new\r\n${late.ek.toUpperCase()}\r\n`);
  await vi.waitFor(() => expect(sign(leaving)).rejects.toThrow(web.ek), { timeout: 120_000, interval: 500 });
  await sign(await open(late));
}, 300_000);

it('the client uses a trusted ECC EK beside an untrusted RSA one', async () => {
  await using stack = new AsyncDisposableStack();
  const machine = stack.adopt(await startSwtpm(await createTpmCa(), { algorithm: 'rsa' }), (one) =>
    one.stop(),
  );
  await machine.tool('createek -G ecc -c ek.ctx -f der -u ecc.der');
  const spki = readFileSync(join(machine.directory, 'ecc.der'));
  await machine.store('0x1c0000a', (await issueEkCertificate(ca, spki))[0]);
  const evidence = { from: 'tpm', tcti: machine.tcti };
  const client = stack.use(await workload(instance, 'payments', { evidence, deadlineMs: 60_000 }));
  expect((await client.identity()).evidence[1].sub).toBe(hash('sha256', spki));
});

it("`attest --explain --json` suggests the guide's policy rule for TPM evidence, and no rule without hardware evidence", async () => {
  const explain = async (name: string) =>
    JSON.parse((await guide.run(`lastmile attest --as ${name} --explain --json`)).printed);
  const { suggestedRule } = await explain('machine');
  expect(parse(suggestedRule)[0].when).toContain(`claims.tpm.ek == "${tpm.ek}"`);
  expect(readFileSync(join(instance.directory, 'policy.yaml'), 'utf8')).toContain(
    suggestedRule.replace('your/key', 'payments/release'),
  );
  expect(await explain('payments')).not.toHaveProperty('suggestedRule');
});

it('the agent signs with TPM evidence from its YAML file', async () => {
  const settings = `instance: .\nas: payments\ntimeout: 60s\nevidence: { from: tpm, tcti: "${tpm.tcti}" }\n`;
  writeFileSync(join(instance.directory, 'agent.yaml'), settings);
  const script = 'ssh-add -L | grep payments/release > key.pub && ssh-add -T key.pub';
  const ended = await guide.run(
    `lastmile-agent exec --config .lastmile/agent.yaml --only ssh --ssh-key payments/release -- sh -c '${script}'`,
  );
  expect(ended.code, ended.printed).toBe(0);
});

it("a client attests again after a rule's max_age, and is denied once a PCR has changed", async () => {
  const rule = `
  - id: fresh-tpm
    workloads: ["${PAYMENTS}"]
    keys: [billing/invoices]
    operations: [sign]
    evidence: { has: [tpm], max_age: 4s }
    when: 'claims.tpm.ek == "${tpm.ek}" && claims.tpm.pcr7 == "${await tpm.pcr(7)}"'
`;
  appendFileSync(join(instance.directory, 'policy.yaml'), rule);
  expect(await guide.run('lastmile policy reload')).toMatchObject({ code: 0 });
  const evidence = { from: 'tpm', tcti: tpm.tcti } as const;
  await using clients = new AsyncDisposableStack();
  // A stall of 4 s between an attestation and its use makes fresh evidence too old, so each step may be repeated.
  const sign = await vi.waitFor(async () => {
    const client = clients.use(await workload(instance, 'payments', { evidence, deadlineMs: 60_000 }));
    const retried: unknown[] = [];
    const signOnce = () =>
      client.sign(
        { key: 'billing/invoices', algorithm: 'ES256', message: Buffer.from('a message') },
        { onRetry: (_, error) => retried.push(error) },
      );
    await signOnce();
    await pause(4100);
    await signOnce();
    expect(retried).toContainEqual(
      expect.objectContaining({ metadata: { max_age: '4s', entry: expect.any(String) } }),
    );
    return signOnce;
  }, 120_000);
  await tpm.extend(7, 'another boot loader');
  await vi.waitFor(
    async () =>
      expect(await refusal(sign())).toMatchObject({
        reason: 'POLICY_DENIED',
        message: expect.not.stringContaining('too old'),
      }),
    { timeout: 120_000, interval: 1000 },
  );
});
