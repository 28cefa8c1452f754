import { createPublicKey, verify } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { allowPayments, operator, status, tokenOf, workload } from '../../fakes/instance/instance-clients.ts';
import { counterpart, type Need } from '../support.ts';
import { type SoftTpm, startSoftTpm, TPM_MODULE } from './tpm.ts';

const MESSAGE = Buffer.from('signed by a TPM');
const NEEDS: readonly Need[] = ['swtpm', 'swtpm_setup', 'pkcs11-tool', TPM_MODULE].map((what) => ({
  what,
  from: 'bash deploy/bootstrap.sh --all',
}));

counterpart('a broker with tpm2-pkcs11 on a software TPM', NEEDS, () => {
  let tpm: SoftTpm;
  let instance: RunningInstance;
  let admin: ControlClient;
  let client: LastmileClient;
  beforeAll(async () => {
    // This token is the third, after the two SoftHSM tokens.
    tpm = await startSoftTpm(roleUsers().worker(2));
    instance = await startInstance({
      prepare: async (directory) => {
        const file = join(directory, 'lastmile.yaml');
        const { label, pin, environment } = tpm;
        const entry = {
          name: 'tpm',
          module: TPM_MODULE,
          profile: 'tpm2',
          label,
          pin: { file: pin },
          sessions: 2,
          environment,
        };
        const added = JSON.stringify({ ...entry, directory: tpm.directory });
        const text = await readFile(file, 'utf8');
        await writeFile(file, text.replace(/^isolation:$/m, `  - ${added}\nisolation:`));
        await allowPayments(directory, 'payments-tries-a-tpm', 'tried/*');
      },
    });
    admin = await operator(instance);
    client = await workload(instance, 'payments', { deadlineMs: 30_000 });
  });
  afterAll(async () => {
    client?.close();
    admin?.close();
    await instance?.stop();
    await tpm?.stop();
  });

  test('reports the TPM token as ready', async () => {
    expect(tokenOf(await status(admin), 'tpm')).toMatchObject({ state: 'ready' });
  });

  test('generates an EC key in the TPM whose signatures OpenSSL verifies', async () => {
    const request = { key: 'tried/tpm', purpose: 'sign', algorithms: ['ES256'], tokens: ['tpm'] };
    const { versions } = await admin.admin('CreateKey', request, { deadlineMs: 60_000 });
    expect(versions[0]).toMatchObject({ tokens: ['tpm'], provenOn: ['tpm'] });
    const key = { key: createPublicKey(versions[0]?.publicKeyPem ?? ''), dsaEncoding: 'ieee-p1363' } as const;
    for (let n = 0; n < 5; n++) {
      const message = Buffer.concat([MESSAGE, Buffer.of(n)]);
      const { signature } = await client.sign({ key: 'tried/tpm', algorithm: 'ES256', message });
      expect(verify('sha256', message, key, signature)).toBe(true);
      expect((await client.verify({ key: 'tried/tpm', algorithm: 'ES256', message, signature })).valid).toBe(
        true,
      );
    }
  });
});
