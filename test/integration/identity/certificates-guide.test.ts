// @module-tag slow

/** Runs the OpenSSL section of docs/guides/certificates-without-spire.md, as written, against a real broker. */

import { symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';

let instance: RunningInstance;
let guide: Guide;

beforeAll(async () => {
  instance = await startInstance();
  const cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  writeFileSync(join(cwd, 'README.md'), 'a file to sign\n');
  guide = new Guide('docs/guides/certificates-without-spire.md', {
    cwd,
    instead: {
      'lastmile serve': async () => {
        instance = await instance.serveAgain();
      },
    },
  });
});

afterAll(() => instance?.stop());

it('a workload and an operator authenticate with certificates from OpenSSL', async () => {
  await guide.follow('1. Create a CA');
  await guide.follow('2. Issue certificates');
  await instance.end();
  await guide.follow('3. Configure the broker');
  const ports = { ':7443': `:${instance.workloadsPort}`, ':7444': `:${instance.controlPort}` };
  expect(await guide.follow('4. Connect', ports)).toContain('ns/payments/sa/api');
});

it('the broker rejects certificates from the development CA', async () => {
  const { printed } = await guide.run('lastmile identity show --as payments --trust-bundle own-pki/ca.crt');
  expect(printed).toContain('SVID_UNTRUSTED');
});

it('a frozen certificate is rejected, and its replacement signs', async () => {
  expect(await guide.follow('5. Revoke and renew')).toContain('CREDENTIAL_FROZEN');
});

it('the tests run every example in the guide except those for step-ca and cert-manager', () => {
  // test/counterparts/slow/step-ca.test.ts runs this section.
  guide.without('step-ca');
  expect(guide.take('cert-manager')).toContain('kind: Certificate');
  // own-ca.test.ts runs these commands on a production instance.
  guide.without('Issue from a CSR').without('Renew');
  expect(guide.left()).toEqual([]);
});
