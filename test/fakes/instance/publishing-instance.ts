/** An instance that publishes its public keys for external verifiers. */

import { readFileSync } from 'node:fs';
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { type RunningInstance, startInstance } from './instance.ts';
import { operator, PAYMENTS } from './instance-clients.ts';

/** The rule and the entry of `keys` under which the payments workload mints tokens that verifiers check. */
export const PUBLISHING = `
  - id: mints
    workloads: ["${PAYMENTS}"]
    keys: ["minted/*"]
    operations: [sign-jwt]
keys:
  - id: minted
    keys: ["minted/*"]
    publish:
      as: payments
      maxAge: 10s
      verifiers: [{ audience: "https://other.example", algorithms: [ES256, ES384, EdDSA] }]
`;

/** Creates `minted/es256`, `minted/rs256`, `minted/ed25519` (a different key on each token) and `minted/mac`. */
export async function startPublishingInstance(
  listeners: readonly ('publication' | 'pages')[] = ['publication'],
  prepare?: (directory: string) => unknown,
): Promise<RunningInstance & { readonly origin: string }> {
  const instance = await startInstance({
    prepare: async (directory) => {
      await appendFile(join(directory, 'policy.yaml'), PUBLISHING);
      const config = join(directory, 'lastmile.yaml');
      const settings =
        '{ address: "127.0.0.1:0", name: localhost, certificate: pki/broker.crt, key: pki/broker.key }';
      const listener = `listen:\n${listeners.map((name) => `  ${name}: ${settings}\n`).join('')}`;
      await writeFile(config, (await readFile(config, 'utf8')).replace('listen:\n', listener));
      await prepare?.(directory);
    },
  });
  await using unlessReady = new AsyncDisposableStack();
  unlessReady.defer(async () => void (await instance.stop()));
  await using client = await operator(instance);
  for (const algorithm of ['ES256', 'RS256', 'Ed25519'])
    await client.admin('CreateKey', {
      key: `minted/${algorithm.toLowerCase()}`,
      purpose: 'sign',
      algorithms: [algorithm],
      tokens: ['a', 'b'],
    });
  await client.admin('CreateKey', { key: 'minted/mac', purpose: 'mac', algorithms: ['HS256'] });
  unlessReady.move();
  return { ...instance, origin: `https://localhost:${instance.publicationPort}` };
}

/** Makes this process trust only the instance's CA. @returns a function that restores the default CAs */
export function trustInstance(directory: string): () => void {
  const usual = getCACertificates('default');
  setDefaultCACertificates([readFileSync(join(directory, 'pki', 'ca.crt'), 'utf8')]);
  return () => setDefaultCACertificates(usual);
}
