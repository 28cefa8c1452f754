import { X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { stubAgent } from '../../../../test/fakes/agent/stub-agent.ts';
import { createTestPki } from '../../../../test/fakes/pki.ts';
import { createCa } from '../../../server/ca/pki.ts';
import { Parameters } from './parameters.ts';
import { PKI_OPTIONS, signIntermediate } from './pki.ts';

const root = await createTestPki({ trustDomain: 'example.org' });
const namesake = await createTestPki({ trustDomain: 'example.org' });
const { certificatePem: intermediate } = await root.intermediate();
const { certificatePem: expired } = await createCa('Old', 'example.org', Date.UTC(2001, 0));

it.each([
  ['has no certificate', intermediate, [root.rootPem]],
  ['does not reach a root', intermediate, [intermediate, namesake.rootPem]],
  ['expired on', expired, [expired]],
])(
  "requests no intermediate certificate if the issuer's chain is unusable: %s",
  async (message, issuer, known) => {
    const folder = mkdtempSync(join(tmpdir(), 'transit-pki-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    writeFileSync(join(folder, 'chain.pem'), known.join('\n'));
    const jwk = new X509Certificate(issuer).publicKey.export({ format: 'jwk' });
    const versions = [{ version: 1, state: 'active', algorithms: ['ES256'], jwks: [jwk] }];
    const signCertificate = vi.fn();
    const args = ['--pki-key', 'ca', '--pki-profile', 'spire', '--certificates', folder];
    const { agent } = await stubAgent(PKI_OPTIONS, args, [{ key: 'ca', versions }], { signCertificate });
    const parameters = new Parameters({ csr: 'a request' }, ['csr']);
    await expect(
      signIntermediate(agent).run({ client: agent.client, options: {}, parameters }),
    ).rejects.toThrow(message);
    expect(signCertificate).not.toHaveBeenCalled();
  },
);

it('signs no intermediate certificates unless it is configured to', async () => {
  const { agent } = await stubAgent(PKI_OPTIONS, [], []);
  await expect(signIntermediate(agent).run({})).rejects.toThrow('start the agent with --pki-key');
});
