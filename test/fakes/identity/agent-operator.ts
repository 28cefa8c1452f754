/** Gives an instance's operator a second client profile, which gets its identity from a SPIFFE agent. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { FakeWorkloadApi } from './workload-api.ts';

/** Writes `client/NAME.json`, which has no trust bundle. The agent stops when the test ends. */
export async function addAgentOperator(directory: string, name: string): Promise<void> {
  const read = (file: string): string => readFileSync(join(directory, file), 'utf8');
  const { certificate, key, trustBundle, ...settings } = JSON.parse(read('client/operator.json'));
  const agent = await FakeWorkloadApi.start({
    svids: [
      { spiffeId: 'spiffe://example.org/human/operator', certificate: read(certificate), key: read(key) },
    ],
    x509Bundles: { 'example.org': read(trustBundle) },
  });
  onTestFinished(() => agent.stop());
  const profile = JSON.stringify({ ...settings, workloadApi: agent.address });
  writeFileSync(join(directory, 'client', `${name}.json`), profile);
}
