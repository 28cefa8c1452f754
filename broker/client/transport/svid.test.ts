import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { textForms } from '../../../test/fakes/commands/text-forms.ts';
import { SvidIssuer, writeSvidFiles } from '../../../test/fakes/identity/svid-files.ts';
import * as sources from '../../common/text/secret-path.ts';
import { loadSvid, type SvidFiles, SvidSource } from './svid.ts';

const PAYMENTS = 'spiffe://example.org/ns/payments/sa/api';
let issuer: SvidIssuer;
let directory: string;
let files: SvidFiles;

beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'svid-'));
  files = writeSvidFiles(directory, await issuer.issue(PAYMENTS), issuer.certificate);
});
afterEach(() => rmSync(directory, { recursive: true }));

describe('loadSvid', () => {
  it.each(['certificateFile', 'keyFile', 'trustBundleFile'] as const)(
    'reads the %s regardless of text encoding and line endings',
    async (which) => {
      const clean = await loadSvid(files);
      for (const [name, bytes] of textForms(readFileSync(files[which], 'utf8'))) {
        writeFileSync(files[which], bytes);
        const { chain, trustBundle } = await loadSvid(files);
        expect([chain[0].raw, trustBundle[0].raw], name).toEqual([
          clean.chain[0].raw,
          clean.trustBundle[0].raw,
        ]);
      }
    },
  );

  it('ignores a trust bundle certificate whose PEM BEGIN line is commented out', async () => {
    const other = await SvidIssuer.create();
    writeFileSync(files.trustBundleFile, `# ${other.certificate}\n${issuer.certificate}`);
    expect((await loadSvid(files)).trustBundle).toHaveLength(1);
  });

  it('reads again if a renewal switched the files after the certificate was read', async () => {
    const { certificate } = await issuer.issue(PAYMENTS);
    using _read = vi.spyOn(sources, 'readPemSource').mockResolvedValueOnce(certificate);
    const { chain, privateKey } = await (await SvidSource.open(files)).current();
    expect(chain[0].checkPrivateKey(privateKey)).toBe(true);
  });

  it('refuses a file above the size limit', async () => {
    writeFileSync(files.trustBundleFile, issuer.certificate.padEnd((4 << 20) + 1, '\n'));
    await expect(loadSvid(files)).rejects.toMatchObject({
      reason: 'SVID_INVALID',
      message: expect.stringContaining('larger than 4194304 bytes'),
    });
  });

  it.each(['certificateFile', 'keyFile', 'trustBundleFile'] as const)(
    'fails with SVID_MISSING and the path if the %s does not exist',
    async (which) => {
      rmSync(files[which]);
      await expect(loadSvid(files)).rejects.toMatchObject({
        reason: 'SVID_MISSING',
        performed: 'no',
        message: expect.stringContaining(`\`${files[which]}\`: ENOENT`),
      });
    },
  );

  it.each(['certificateFile', 'keyFile', 'trustBundleFile'] as const)(
    'fails with SVID_INVALID and the path if the %s is not PEM',
    async (which) => {
      writeFileSync(files[which], 'nothing of the kind');
      await expect(loadSvid(files)).rejects.toMatchObject({
        reason: 'SVID_INVALID',
        message: expect.stringContaining(files[which]),
      });
    },
  );

  it('refuses the key of another certificate', async () => {
    writeFileSync(files.keyFile, (await issuer.issue(PAYMENTS)).key);
    await expect(loadSvid(files)).rejects.toMatchObject({
      reason: 'SVID_INVALID',
      message: expect.stringContaining('is not the private key'),
    });
  });
});

describe('SvidSource', () => {
  it('checks the certificate and key files for a renewed SVID at most once per second', async () => {
    let now = 0;
    const source = await SvidSource.open(files, { now: () => now });
    const first = await source.current();
    writeSvidFiles(directory, await issuer.issue(PAYMENTS), issuer.certificate);
    now = 999;
    expect(source.current()).toBe(first);
    now = 1000;
    expect((await source.current()).fingerprint).not.toBe(first.fingerprint);
  });

  it('keeps the previous SVID while a rotation is half written, then takes the new one', async () => {
    const source = await SvidSource.open(files);
    const first = await source.current();
    const next = await issuer.issue(PAYMENTS);
    writeFileSync(files.certificateFile, next.certificate);
    expect(await source.refresh()).toBe(first);
    rmSync(files.keyFile);
    expect(await source.refresh()).toBe(first);
    writeFileSync(files.keyFile, next.key);
    expect((await source.refresh()).chain[0]?.toString().trim()).toBe(next.certificate.trim());
  });

  it('detects a file replaced by rename with an old modification time', async () => {
    const source = await SvidSource.open(files);
    const first = await source.current();
    const other = await SvidIssuer.create();
    const replacement = join(directory, 'bundle.new');
    writeFileSync(replacement, other.certificate);
    const time = new Date(1_700_000_000_000);
    utimesSync(replacement, time, time);
    renameSync(replacement, files.trustBundleFile);
    expect((await source.refresh()).fingerprint).not.toBe(first.fingerprint);
  });

  it('detects a kubelet-style symlink swap', async () => {
    const place = (name: string): string => join(directory, name);
    for (const name of ['first', 'second']) mkdirSync(place(name));
    writeSvidFiles(place('first'), await issuer.issue(PAYMENTS), issuer.certificate);
    writeSvidFiles(place('second'), await issuer.issue(PAYMENTS), issuer.certificate);
    symlinkSync('first', place('..data'));
    const linked = {
      certificateFile: place('..data/svid.pem'),
      keyFile: place('..data/svid.key'),
      trustBundleFile: place('..data/bundle.pem'),
    };
    const source = await SvidSource.open(linked);
    const first = await source.current();
    symlinkSync('second', place('..next'));
    renameSync(place('..next'), place('..data'));
    expect((await source.refresh()).fingerprint).not.toBe(first.fingerprint);
    expect(source.refusal).toBeUndefined();
  });

  it.each([
    [
      'a key of another certificate',
      'SVID_INVALID',
      async () => writeFileSync(files.keyFile, (await issuer.issue(PAYMENTS)).key),
    ],
    ['a bundle without a certificate', 'SVID_INVALID', async () => writeFileSync(files.trustBundleFile, '')],
    ['a missing file', 'SVID_MISSING', async () => rmSync(files.certificateFile)],
    [
      'an expired certificate',
      'SVID_EXPIRED',
      async () => {
        const old = { notBefore: new Date(Date.now() - 7_200_000), notAfter: new Date(Date.now() - 1000) };
        writeSvidFiles(directory, await issuer.issue(PAYMENTS, old), issuer.certificate);
      },
    ],
    [
      'a certificate that is not yet valid',
      'SVID_NOT_YET_VALID',
      async () => {
        const later = {
          notBefore: new Date(Date.now() + 3_600_000),
          notAfter: new Date(Date.now() + 7_200_000),
        };
        writeSvidFiles(directory, await issuer.issue(PAYMENTS, later), issuer.certificate);
      },
    ],
  ])(
    'rejects %s, keeps the previous SVID and reports the error until fixed',
    async (_what, reason, spoil) => {
      const source = await SvidSource.open(files);
      const first = await source.current();
      await spoil();
      expect(await source.refresh()).toBe(first);
      expect(source.refusal).toMatchObject({ reason, performed: 'no' });
      writeSvidFiles(directory, await issuer.issue(PAYMENTS), issuer.certificate);
      expect((await source.refresh()).fingerprint).not.toBe(first.fingerprint);
      expect(source.refusal).toBeUndefined();
    },
  );

  it('accepts an expired SVID if the previous one has expired too', async () => {
    let wall = Date.now();
    const source = await SvidSource.open(files, { wall: () => wall });
    wall += 7_200_000;
    const next = await issuer.issue(PAYMENTS);
    writeSvidFiles(directory, next, issuer.certificate);
    expect((await source.refresh()).chain[0]?.toString().trim()).toBe(next.certificate.trim());
  });
});
