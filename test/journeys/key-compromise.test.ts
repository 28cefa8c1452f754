// @module-tag slow

/**
 * An AES key and an RSA key are stolen, and their owner follows docs/runbooks/key-compromised.md. The journey keeps
 * what the thief would have (old files, their data keys, the RSA public key and a signature), and tries it all at the end.
 */

import { constants, publicEncrypt, randomBytes } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { ByteSource } from '../../broker/client/envelope/byte-source.ts';
import {
  openEnvelope,
  readHeader,
  sealEnvelope,
  wrappingAssociatedData,
} from '../../broker/client/envelope/envelope.ts';
import { EnvelopeError } from '../../broker/client/envelope/frames.ts';
import { ciphertextHeader, joinCiphertext } from '../../broker/keys/ciphertext.ts';
import { workload } from '../fakes/instance/instance-clients.ts';
import { YubiHsm } from './devices/yubihsm.ts';
import { Site } from './harness/site.ts';
import { softHsmToken, vendorToken } from './harness/tokens.ts';

const NONE = Buffer.alloc(0);
const FORGED = Buffer.from('pay 100 to mallory');
const CONTENTS = {
  small: Buffer.from('pay 1 to alice'),
  rewrapped: Buffer.alloc(200_000, 'pay 2 to bob\n'),
  large: Buffer.alloc(200_000, 'pay 3 to carol\n'),
};
const ENVELOPES = ['rewrapped', 'large'] as const;
const OPERATIONS = ['sign', 'verify', 'encrypt', 'decrypt', 're-encrypt', 'generate-data-key'];
const OWNERS = [
  {
    owner: 'aes',
    creation: '--algorithm A256GCM --token s',
    envelopeVersion: 2,
    zero: '0 in total…',
    exitCode: 0,
  },
  {
    owner: 'rsa',
    creation: '--algorithm RSA-OAEP-256 --token a',
    envelopeVersion: 3,
    zero: 'The total is unknown: 0 were counted.',
    exitCode: 5,
  },
] as const;

const soon = <T>(check: () => Promise<T>) => vi.waitFor(check, { timeout: 60_000, interval: 300 });
const opened = new AsyncDisposableStack();
let site: Site;

beforeAll(async () => {
  site = opened.adopt(await Site.create(), (created) => created.remove());
  // SoftHSM2 has no RSA-OAEP with SHA-256.
  const device = opened.adopt(new YubiHsm(), (started) => started.stop());
  await device.start();
  await site.init(softHsmToken(site, 's', 0), vendorToken(site, device));
  for (const { owner } of OWNERS) await site.addWorkload(owner, OPERATIONS);
  await site.start();
  await soon(() => site.run(`${site.printedStep('keys create')} --token s`));
});
afterAll(() => opened.disposeAsync());

async function openWith(dataKey: Uint8Array, envelope: Buffer): Promise<Buffer> {
  const source = ByteSource.of(envelope);
  const header = await readHeader(source);
  return await buffer(openEnvelope(header, NONE, source, async () => Buffer.from(dataKey)));
}

const wrappedKeyOf = async (envelope: Buffer) => (await readHeader(ByteSource.of(envelope))).wrapped;

describe.each(OWNERS)('a stolen $owner key', ({ owner, creation, envelopeVersion, zero, exitCode }) => {
  const key = `${owner}/data`;
  const path = (name: string) => `${owner}-archive/${name}`;
  const oldFiles = new Map<string, Buffer>();
  const oldDataKeys = new Map<string, Uint8Array>();
  let oldPublicKey: string | undefined;
  const runbook = () =>
    site.guide('docs/runbooks/key-compromised.md', {
      fill: {
        payments: owner,
        'archive/': path(''),
        'keys outstanding payments/data@1': `keys outstanding ${key}@1 && code=0 || code=$?; [ $code = ${exitCode} ]`,
        '0 in total…': zero,
      },
    });
  const forge = (plaintext: Uint8Array, wrapped: Uint8Array) =>
    buffer(sealEnvelope({ envelopeVersion, plaintext, wrapped }, NONE, ByteSource.of(FORGED)));
  const decrypt = (bytes: Buffer) => site.as(owner).attempt(`decrypt ${key} ${site.write('offered', bytes)}`);

  it('protects files of any size, and yields their data keys', async () => {
    await site.as('operator').run(`keys create ${owner}/jwt --purpose sign --algorithm ES256 --token s`);
    await site.as('operator').run(`keys create ${key} --purpose encrypt ${creation}`);
    site.write(path('.keep'), '');
    for (const [name, content] of Object.entries(CONTENTS)) {
      await site.as(owner).run(`encrypt ${key} ${site.write('plain', content)} --out ${path(name)}`);
      oldFiles.set(name, site.read(path(name)));
    }
    await site.run(`rm ${path('.keep')}`);
    await site.as(owner).run(`sign ${owner}/jwt ${site.write('order', FORGED)} --out ${owner}.sig`);
    await site.as(owner).run(`verify ${owner}/jwt order --signature ${owner}.sig --key-version 1`);

    // The broker stands in for the stolen key material, which would unwrap the same data keys.
    await using client = await workload({ directory: site.path('.lastmile') }, owner, {
      svid: {
        certificateFile: site.path(`.lastmile/client/${owner}.pem`),
        keyFile: site.path(`.lastmile/client/${owner}_key.pem`),
        trustBundleFile: site.path('.lastmile/svid/svid_bundle.pem'),
      },
    });
    const associatedData = wrappingAssociatedData(envelopeVersion, NONE);
    for (const name of ENVELOPES) {
      const ciphertext = await wrappedKeyOf(oldFiles.get(name));
      const { plaintext } = await client.decrypt({ key, ciphertext, associatedData });
      oldDataKeys.set(name, plaintext);
      expect((await openWith(plaintext, oldFiles.get(name))).equals(CONTENTS[name])).toBe(true);
    }
    if (owner === 'rsa') oldPublicKey = (await client.getPublicKey({ key })).pem;
    for (const forgery of await forgeries())
      expect(await decrypt(forgery)).toMatchObject({ code: 0, out: String(FORGED) });
  });

  /** Envelopes from the old secrets, behind the old wrapped keys and behind those that are on disk now. */
  async function forgeries(): Promise<Buffer[]> {
    const all: Buffer[] = [];
    for (const [name, dataKey] of oldDataKeys)
      for (const file of [oldFiles.get(name), site.read(path(name))])
        all.push(await forge(dataKey, await wrappedKeyOf(file)));
    if (oldPublicKey === undefined) return all;
    const dataKey = randomBytes(32);
    const oaep = { key: oldPublicKey, padding: constants.RSA_PKCS1_OAEP_PADDING, oaepHash: 'sha256' };
    const wrapped = joinCiphertext(
      ciphertextHeader('RSA-OAEP-256', key, 1),
      NONE,
      publicEncrypt(oaep, dataKey),
    );
    return [...all, await forge(dataKey, wrapped)];
  }

  it('refuses a mere rewrap, which would keep the data key', async () => {
    const guide = runbook();
    for (const step of ['1.', '2.', '3.', '4.']) await guide.follow(step);
    expect(await site.as(owner).attempt(`re-encrypt ${path('rewrapped')}`)).toMatchObject({
      code: 1,
      err: expect.stringMatching(/KEY_UNUSABLE.*compromised.*--new-data-key/s),
    });
    expect(site.read(path('rewrapped')).equals(oldFiles.get('rewrapped'))).toBe(true);
  });

  it('opens and forges nothing after the runbook, while the owner reads everything', async () => {
    expect(await runbook().follow('5.')).not.toContain('EXPOSED');
    await site.restart();
    const outstanding = async (version: number) => {
      const { code, out } = await site.as('operator').attempt(`keys outstanding ${key}@${version} --json`);
      expect(code).toBe(exitCode);
      return JSON.parse(out);
    };
    await soon(async () => expect(await outstanding(1)).toMatchObject({ total: '0', exposedDataKeys: '0' }));
    expect(await outstanding(2)).toMatchObject({ total: '3' });
    for (const [name, content] of Object.entries(CONTENTS))
      expect(await soon(() => site.as(owner).run(`decrypt ${key} ${path(name)}`))).toBe(String(content));

    for (const name of ENVELOPES)
      for (const dataKey of oldDataKeys.values())
        await expect(openWith(dataKey, site.read(path(name)))).rejects.toBeInstanceOf(EnvelopeError);
    for (const offered of [...oldFiles.values(), ...(await forgeries())])
      expect(await decrypt(offered)).toMatchObject({
        out: '',
        err: expect.stringMatching(/KEY_UNUSABLE|damaged/),
      });
    const verify = `verify ${owner}/jwt order --signature ${owner}.sig --key-version 1`;
    expect((await site.as(owner).attempt(verify)).err).toContain('KEY_UNUSABLE');
  });
});
