import { generateKeyPairSync, sign } from 'node:crypto';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { SignatureFormat } from '../../broker/proto/gen/lastmile/v1/SignatureFormat.ts';
import { SvidIssuer } from '../fakes/identity/svid-files.ts';
import { FakeBroker } from '../fakes/network/fake-broker.ts';
import { put, type Ran, ROOT } from './support.ts';

const BROKER = 'spiffe://example.org/lastmile/broker';

/** Runs an example with the manual's client profile, against servers whose certificates have only a SPIFFE ID. */
export function productionProfileTests(example: (directory: string, target: string) => Promise<Ran>): void {
  async function signAt(serverId: string, otherCa?: SvidIssuer) {
    const directory = await mkdtemp(join(tmpdir(), 'lastmile-example-'));
    const ca = await SvidIssuer.create();
    const server = await FakeBroker.start(await (otherCa ?? ca).issue(serverId), ca.certificate);
    onTestFinished(async () => {
      await server.stop();
      await rm(directory, { recursive: true });
    });
    const { publicKey, privateKey: key } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    let requests = 0;
    server.answers.set('GetPublicKey', () => ({ pem: publicKey.export({ type: 'spki', format: 'pem' }) }));
    server.answers.set('Sign', (request) => {
      requests++;
      const { message, signatureFormat } = request as { message: Buffer; signatureFormat: number };
      const dsaEncoding = signatureFormat === SignatureFormat.SIGNATURE_FORMAT_DER ? 'der' : 'ieee-p1363';
      return {
        signature: sign('sha256', message, { key, dsaEncoding }),
        version: 1,
        log: { origin: 'log', leafIndex: 1 },
      };
    });
    const page = await readFile(join(ROOT, 'docs/guides/client-profiles.md'), 'utf8');
    const profile = { ...JSON.parse(/```json([^`]*)/.exec(page)![1]!), target: server.target };
    const { certificate, key: ownKey } = await ca.issue('spiffe://example.org/orders');
    for (const [field, pem] of Object.entries({ certificate, key: ownKey, trustBundle: ca.certificate })) {
      profile[field] = join(directory, profile[field]);
      await put(profile[field], pem);
    }
    await put(join(directory, 'client/payments.json'), JSON.stringify(profile));
    return { ...(await example(directory, server.target)), requests };
  }

  test('signs with a production client profile', async () => {
    expect(await signAt(BROKER)).toMatchObject({
      code: 0,
      stderr: 'version 1, entry 1 of log\n',
      requests: 1,
    });
  });

  test("with a production client profile, sends no request to a server whose SPIFFE ID is not the broker's", async () => {
    const stderr = expect.stringMatching(/the server is .*\/other.*, not spiffe:\S*\/broker/);
    expect(await signAt('spiffe://example.org/other')).toMatchObject({ code: 1, stderr, requests: 0 });
  });

  test('with a production client profile, sends no request to a server whose certificate is from an untrusted CA', async () => {
    const stderr = expect.stringMatching(/certificat|PKIX|signature/i);
    expect(await signAt(BROKER, await SvidIssuer.create())).toMatchObject({ code: 1, stderr, requests: 0 });
  });
}
