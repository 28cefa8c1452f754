// @module-tag heavy

import { hash, randomBytes, X509Certificate } from 'node:crypto';
import {
  mkdirSync,
  readFileSync,
  readlinkSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { makeLogSigner } from '../../../test/fakes/audit/log-signer.ts';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { textForms } from '../../../test/fakes/commands/text-forms.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { readManifest } from '../../server/backup/manifest.ts';
import { certificatesIn } from '../commands/audit/review/certificate-files.ts';
import { readSearchItems } from '../investigation/find/search-options.ts';
import { writeOutput } from './files.ts';
import { readVerifierKeys } from './verifier-key.ts';
import { readTrustOptions } from './witness-policy.ts';

let shell: CommandLine;
let context = {};
let warnings = '';
const pem = {};

beforeAll(async () => {
  shell = await CommandLine.start();
  const write = (text, done) => {
    warnings += text;
    done?.();
    return true;
  };
  context = { cwd: shell.cwd, stderr: { write } };
  const pki = await createTestPki({ trustDomain: 'example.org' });
  const issuer = await pki.intermediate({ subject: 'CN=issuer' });
  const leaf = async () => await issuer.issue({ spiffeId: 'spiffe://example.org/a' });
  const [a, b] = [await leaf(), await leaf()];
  const own = (text) => new X509Certificate(text).toString();
  Object.assign(pem, {
    a: own(a.certificatePem),
    b: own(b.certificatePem),
    issuer: own(issuer.certificatePem),
    root: own(pki.rootPem),
    key: `${a.keyPem.trim()}\n`,
  });
});
afterAll(() => shell.stop());

function saved(content) {
  warnings = '';
  writeFileSync(shell.path('file'), content);
  return 'file';
}
const der = (text) => new X509Certificate(text).raw;
const run = (line) => shell.run(line.split(' '));
const signatures = async (content) =>
  (await readSearchItems(context, { signature: [saved(content)] })).map(({ output }) => output);
const [ONE, TWO] = [hash('sha256', '1'), hash('sha256', '2')];
const digests = async (content) =>
  (await readSearchItems(context, { digests: [saved(content)] })).map(({ name, artifact }) => [
    name,
    ...artifact,
  ]);

async function revoked(content) {
  shell.answers('RevokeCertificates', {});
  shell.seen = undefined;
  const { code, err } = await run(`certificates revoke ${saved(content)} --reason test --as operator`);
  return { code, err, certificates: shell.seen?.certificates };
}

describe.each(textForms('\n').map(([name], i) => [name, (text) => textForms(text)[i][1]]))(
  'input files saved as %s',
  (_, form) => {
    it('`sign-jwt` sends the claims to the broker as UTF-8', async () => {
      shell.answers('SignJwt', { jwt: 'a.b.c', log: {} });
      const stdin = form('{\n"sub": "größe"\n}\n');
      const { err } = await shell.run('sign-jwt a/b --lifetime 1m --as payments'.split(' '), { stdin });
      expect(JSON.parse(shell.seen.claims), err).toEqual({ sub: 'größe' });
    });

    it('`sign-certificate` sends a PEM CSR to the broker as DER', async () => {
      shell.answers('SignCertificate', { certificate: der(pem.a), log: {} });
      const csr = form(pem.b.replaceAll('CERTIFICATE', 'CERTIFICATE REQUEST'));
      const { err } = await run(`sign-certificate a/b ${saved(csr)} --profile p --as payments`);
      expect(shell.seen.csr, err).toEqual(der(pem.b));
    });

    it('the commands that search for, revoke and lint certificates read every certificate in the file', async () => {
      const file = form(pem.a + pem.b);
      expect(await signatures(file)).toEqual([
        ...(await signatures(der(pem.a))),
        ...(await signatures(der(pem.b))),
      ]);
      expect((await revoked(file)).certificates).toEqual([der(pem.a), der(pem.b)]);
      expect([...(await certificatesIn(context, [saved(file)])).values()]).toEqual([der(pem.a), der(pem.b)]);
    });

    it('`audit find` reads every digest in a checksum list', async () => {
      expect(await digests(form(`${ONE}  a, "b" # c\nSHA256 (d) = ${TWO}\n`))).toEqual([
        ['a, "b" # c', ONE],
        ['d', TWO],
      ]);
    });

    it('the CLI reads audit log public keys from plain, quoted and JSON files, and from a witness policy file', async () => {
      const { verifierKey } = makeLogSigner('example.org/a,b');
      for (const text of [
        `# pinned\n${verifierKey}\n`,
        `"${verifierKey}"\n`,
        `{"verifierKeys":["${verifierKey}"]}\n`,
      ])
        expect(await readVerifierKeys(context, [`@${saved(form(text))}`])).toEqual([verifierKey]);
      const witnessPolicy = saved(form(`log ${verifierKey}\nquorum none\n`));
      expect((await readTrustOptions(context, { verifierKey: [], witnessPolicy })).verifierKeys).toEqual([
        verifierKey,
      ]);
    });
  },
);

describe('audit find', () => {
  it.each([
    `${ONE} ${TWO}`,
    `${ONE}, ${TWO}`,
    `"${ONE}"\n"${TWO}"`,
    `sha256\n${ONE}\n${TWO}`,
    `Algorithm,Hash,Path\nSHA256,${ONE.toUpperCase()},a\nSHA256,${TWO},b`,
    `{"name":"a","sha256":"${ONE}"}\n{"name":"b","digest":"sha256:${TWO}"}`,
    `${ONE}  ${TWO}\n${TWO} *${ONE}`,
  ])('extracts both SHA-256 digests from a list file that contains %j', async (text) => {
    expect((await digests(text)).map(([, digest]) => digest)).toEqual([ONE, TWO]);
  });

  it('rejects a truncated digest on the first line of a list instead of skipping it as a column header', async () => {
    await expect(digests(`${ONE.slice(1)}\n${TWO}`)).rejects.toThrow('file:1: not a SHA-256');
  });

  const envelope = (sig) =>
    JSON.stringify({ payload: '', payloadType: 't', signatures: [{ sig: sig.toString('base64') }] });
  it.each([
    ['JSON Lines', (all) => all.map(envelope).join('\n')],
    ['a JSON array', (all) => `[${all.map(envelope)}]`],
    ['JWSs', (all) => all.map((sig) => `e30.e30.${sig.toString('base64url')}`).join('\n')],
    ['hex lines', (all) => all.map((sig) => sig.toString('hex')).join('\n')],
    ['wrapped base64', (all) => all.map((sig) => sig.toString('base64').replace(/.{76}/, '$&\n')).join('\n')],
  ])('finds every signature in %s', async (_, format) => {
    const all = [randomBytes(64), randomBytes(64)];
    expect(await signatures(format(all))).toEqual(
      all.map((sig) => expect.arrayContaining([hash('sha256', sig, 'base64url')])),
    );
  });

  it('warns about skipped PEM blocks and rejects a truncated file', async () => {
    expect(await signatures(pem.key + pem.a)).toHaveLength(1);
    expect(warnings).toContain('block 1 has no signature');
    await expect(signatures(pem.a + pem.b.slice(0, 100))).rejects.toThrow('cut off');
    await expect(signatures(pem.a.slice(0, 100) + pem.b)).rejects.toThrow('cut off');
  });
});

describe('certificates revoke', () => {
  it('revokes only the leaf certificates in a PEM file, and lists the CA certificates and private keys that it skipped', async () => {
    const { certificates, err } = await revoked(pem.key + pem.a + pem.issuer + pem.b + pem.root);
    expect(certificates).toEqual([der(pem.a), der(pem.b)]);
    expect(err).toMatch(/block 1 \(PRIVATE KEY\).*\n.*block 3 \(CA .*\n.*block 5 \(CA /);
  });

  it('reads concatenated DER and ignores commented-out PEM blocks', async () => {
    expect((await revoked(Buffer.concat([der(pem.a), der(pem.b)]))).certificates).toHaveLength(2);
    expect((await revoked(`#${pem.a}${pem.b}`)).certificates).toEqual([der(pem.b)]);
  });

  it('reads PEM that is indented or on one line, and refuses a block that is cut off', async () => {
    const file = pem.a.replaceAll(/^/gm, '  ') + pem.b.replaceAll('\n', ' ');
    expect((await revoked(file)).certificates).toEqual([der(pem.a), der(pem.b)]);
    for (const cut of [pem.a.slice(0, 200) + pem.b, pem.a + pem.b.slice(0, 200)])
      expect(await revoked(cut)).toEqual({ code: 2, err: expect.stringContaining('without its END line') });
  });

  it('revokes the first certificate in a PEM chain even if it is a CA, but rejects a file that lists an issuer before its subject', async () => {
    expect((await revoked(pem.issuer + pem.root)).certificates).toEqual([der(pem.issuer)]);
    for (const file of [pem.issuer + pem.a, pem.root + pem.issuer])
      expect(await revoked(file)).toEqual({ code: 2, err: expect.stringContaining('ambiguous') });
  });
});

it('sign-certificate refuses a file with two requests', async () => {
  const file = saved((pem.a + pem.b).replaceAll('CERTIFICATE', 'CERTIFICATE REQUEST'));
  expect(await run(`sign-certificate a/b ${file} --profile p --as payments`)).toMatchObject({
    code: 2,
    err: expect.stringContaining('has 2 CERTIFICATE REQUEST blocks'),
  });
});

it('rejects a 64 GiB checkpoint, backup manifest or digest list file as too large', async () => {
  mkdirSync(shell.path('huge'));
  for (const name of ['checkpoint', 'manifest.json']) {
    writeFileSync(shell.path(`huge/${name}`), '');
    truncateSync(shell.path(`huge/${name}`), 2 ** 36);
  }
  const { verifierKey } = makeLogSigner('example.org/a');
  for (const line of [
    `audit verify --directory huge --verifier-key ${verifierKey}`,
    'audit find --directory huge --digests huge/checkpoint',
  ])
    expect(await run(line)).toMatchObject({ code: 2, err: expect.stringContaining('is larger than') });
  await expect(readManifest(shell.path('huge'))).rejects.toThrow('is larger than');
  await expect(new FileStorage(shell.path('huge')).read('checkpoint')).rejects.toThrow('is larger than');
});

it("writing an output file preserves a symbolic link and its target's mode, but restricts secret output to mode 0600", async () => {
  const target = shell.path('target');
  writeFileSync(target, 'old', { mode: 0o440 });
  const { mode } = statSync(target);
  symlinkSync('target', shell.path('link'));
  await writeOutput(context, 'link', [Buffer.from('new')]);
  expect([readlinkSync(shell.path('link')), readFileSync(target, 'utf8'), statSync(target).mode]).toEqual([
    'target',
    'new',
    mode,
  ]);
  await writeOutput(context, 'link', [Buffer.from('secret')], 0o600);
  expect(statSync(target).mode & 0o777).toBe(0o600);
});
