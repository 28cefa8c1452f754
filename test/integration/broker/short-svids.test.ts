import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connect, type SvidFiles } from '../../../broker/client/client.ts';
import { writeSvidFiles } from '../../fakes/identity/svid-files.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, readProfile } from '../../fakes/instance/instance-clients.ts';
import { createTestPki, type TestPki } from '../../fakes/pki.ts';

const MESSAGE = Buffer.from('a message');
const LIFE_MS = 6000;

let instance: RunningInstance;
let pki: TestPki;
let directory: string;
let bundle: string;
/** The expiry of the newest SVID on disk. */
let end: Date;
beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-short-'));
  pki = await createTestPki({ trustDomain: 'example.org', subject: 'CN=issuer of short lives' });
  instance = await startInstance({
    prepare: async (place) => appendFileSync(join(place, 'pki/ca.crt'), pki.rootPem),
  });
  bundle = join(instance.directory, 'pki/ca.crt');
});
afterAll(async () => {
  await instance?.stop();
  rmSync(directory, { recursive: true });
});

async function renew(): Promise<SvidFiles> {
  end = new Date(Date.now() + LIFE_MS);
  const svid = await pki.issue({ spiffeId: PAYMENTS, notAfter: end });
  const issued = { certificate: svid.certificatePem, key: svid.keyPem };
  return { ...writeSvidFiles(directory, issued, pki.rootPem), trustBundleFile: bundle };
}

describe('SVIDs of six seconds, renewed every second', () => {
  test('SVID renewal fails no call or stream request, and calls fail with SVID_EXPIRED after renewal stops', async () => {
    await using client = await connect({
      target: `127.0.0.1:${instance.workloadsPort}`,
      brokerId: readProfile(instance, 'payments').brokerId,
      svid: await renew(),
    });
    const ends = new Set<number>();
    const sign = async (): Promise<void> => {
      await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: MESSAGE });
      ends.add(client.svid.notAfter.getTime());
    };
    const stream = client.signStream();
    let isRenewing = true;
    const callers = [sign, () => stream.sign({ key: 'payments/jwt', algorithm: 'ES256', message: MESSAGE })];
    const running = callers.map(async (call) => {
      while (isRenewing) await call();
    });
    const helper = (async () => {
      for (let n = 0; n < 8 || ends.size < 6; n++) {
        await pause(1000);
        await renew();
      }
      isRenewing = false;
    })();
    // The first rejection fails the test.
    await Promise.all([...running, helper]);

    await pause(end.getTime() - Date.now() + 500);
    await expect(sign()).rejects.toMatchObject({ reason: 'SVID_EXPIRED', performed: 'no' });
    await renew();
    await sign();
    await stream.end();
  });
});
