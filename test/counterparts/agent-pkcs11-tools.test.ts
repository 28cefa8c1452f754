// @module-tag starts-first

/** Runs the guides of the PKCS#11 tools as written, with EC and RSA keys, against one broker. */

import { spawn } from 'node:child_process';
import { createHash, verify, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { detachedForgeries, expectRefusals, OTHER_SIGNER } from '../fakes/commands/forgeries.ts';
import { Guide, type Reader } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { freePort } from '../fakes/network/free-port.ts';
import { jdkBin } from './conda.ts';
import { NGINX, SERVER_ENV } from './debian-tools.ts';
import { counterpart, must } from './support.ts';
import { androidManifest, windowsExecutable, windowsInstaller } from './unsigned-files.ts';

const NEEDS = ['pkcs11-tool', 'p11tool', 'jarsigner', 'apksigner', 'osslsigncode', 'sbverify', NGINX].map(
  (what) => ({ what, from: 'bash deploy/bootstrap.sh --all --tools' }),
);

/** Each tool's page and sections. test/journeys/rotation.test.ts covers Apache and the rotations. */
const SECTIONS = {
  openssl: ['pkcs11-setup', 'Sign with OpenSSL'],
  'pkcs11-tool': ['pkcs11-setup', 'pkcs11-tool'],
  p11tool: ['pkcs11-setup', 'p11tool'],
  'ssh-keygen': ['pkcs11-setup', 'ssh-keygen'],
  jarsigner: ['code-signing', 'jarsigner'],
  apksigner: ['code-signing', 'apksigner'],
  osslsigncode: ['code-signing', 'osslsigncode'],
  nginx: ['web-servers', 'Get a certificate', 'nginx'],
} as const;

const CHANGED_REQUEST =
  'openssl req -in request.pem -outform DER | LC_ALL=C sed s/billing/forgery/ | openssl req -inform DER -out changed.pem && mv changed.pem request.pem';

vi.setConfig({ testTimeout: 180_000 });

/** Splits bytes into SSH strings (RFC 4251, section 5). */
function sshStrings(bytes: Buffer): Buffer[] {
  if (bytes.length === 0) return [];
  const end = 4 + bytes.readUInt32BE();
  return [bytes.subarray(4, end), ...sshStrings(bytes.subarray(end))];
}

counterpart('PKCS#11 tools through lastmile-agent', NEEDS, () => {
  let home: string;
  let instance: RunningInstance;
  let setup: Guide;
  let env: Record<string, string>;
  const jdks: Record<number, string> = {};

  beforeAll(async () => {
    for (const version of [17, 25]) jdks[version] = await jdkBin(version);
    instance = await startInstance();
    home = mkdtempSync(join(tmpdir(), 'lastmile-tools-'));
    symlinkSync(instance.directory, join(home, '.lastmile'));
    const path = 'docs/integrations/pkcs11-setup.md';
    setup = new Guide(path, {
      cwd: home,
      env: { PATH: pathWithAgent(), HOME: home },
      fill: { '[billing/release-ec]': '[billing/release-ec, billing/release-p384]' },
    });
    await setup.only('1.', '2.', '3.').follow();
    expect(await setup.run(OTHER_SIGNER)).toMatchObject({ code: 0 });
    const module = (await setup.run('printf %s "$PKCS11_MODULE_PATH"')).printed;
    env = { PATH: pathWithAgent(), HOME: home, PKCS11_MODULE_PATH: module };
    await setup.run('lastmile keys create billing/release-p384 --purpose sign --algorithm ES384');
    for (const name of ['release-rsa', 'release-p384']) {
      const again = new Guide(path, { cwd: home, env });
      again.take('3.');
      await again.next('3.', { 'release-ec': name });
    }
  });

  afterAll(async () => {
    await instance?.stop();
    if (home !== undefined) rmSync(home, { recursive: true });
  });

  /** Opens a guide in a folder of its own, with `key` in place of the EC key. */
  function open(name: keyof typeof SECTIONS, key: string, reader: Partial<Reader> = {}) {
    const cwd = mkdtempSync(join(home, `${name}-`));
    for (const shared of ['.lastmile', 'certs', 'ca.key', 'other.key', 'other.pem', 'other.p12'])
      symlinkSync(join(home, shared), join(cwd, shared));
    const [page, ...sections] = SECTIONS[name];
    const guide = new Guide(`docs/integrations/${page}.md`, {
      ...reader,
      cwd,
      env: { ...env, ...reader.env },
      fill: { 'release-ec': key, 'mktemp -d': `mktemp -d -p ${cwd}`, ...reader.fill },
    });
    // Debian 12 has no pkcs11-provider.
    guide.only(...sections).without('pkcs11-provider');
    const followAll = async (): Promise<string> => {
      const printed = await guide.follow();
      expect(guide.left()).toEqual([]);
      return printed;
    };
    return { guide, cwd, followAll, read: (file: string) => readFileSync(join(cwd, file)) };
  }

  const publicKey = (key: string) =>
    new X509Certificate(readFileSync(join(home, `certs/${key}.pem`))).publicKey;

  test.each(['release-ec', 'release-rsa', 'release-p384'])('openssl signs with %s', async (key) => {
    const { guide, followAll, read } = open('openssl', key);
    expect(await followAll()).toContain('made here');
    expect(verify('sha256', read('notes.txt'), publicKey(key), read('notes.sig'))).toBe(true);
    await expectRefusals(guide, '-verify -noout', 'request.pem', [CHANGED_REQUEST]);
    await expectRefusals(guide, '--p7-verify', 'notes.txt notes.p7s', [
      'echo forged >> notes.txt',
      `openssl crl2pkcs7 -nocrl -certfile certs/${key}.pem -out notes.p7s`,
      'openssl cms -sign -signer other.pem -inkey other.key -binary -in notes.txt -outform PEM -out notes.p7s',
    ]);
  });

  test('openssl signs with RSA-PSS only if the salt is as long as the hash', async () => {
    const { guide, read } = open('openssl', 'release-rsa');
    await guide.next();
    const command = (options: string) =>
      `lastmile-agent exec --as billing -- openssl dgst -engine pkcs11 -keyform engine -sign "$KEY" -sigopt rsa_padding_mode:pss ${options} -out notes.sig notes.txt`;
    expect(await guide.run(command(''))).toMatchObject({
      code: 1,
      printed: expect.stringContaining('add -sigopt rsa_pss_saltlen:digest'),
    });
    await guide.run(command('-sigopt rsa_pss_saltlen:digest'));
    const pss = { key: publicKey('release-rsa'), padding: 6, saltLength: 32 };
    expect(verify('sha256', read('notes.txt'), pss, read('notes.sig'))).toBe(true);
  });

  test.each(['release-ec', 'release-rsa', 'release-p384'])('osslsigncode signs with %s', async (key) => {
    const { guide, cwd, followAll } = open('osslsigncode', key);
    writeFileSync(join(cwd, 'app.exe'), windowsExecutable());
    await followAll();
    if (key !== 'release-ec') return;
    await expectRefusals(guide, 'sbverify', 'signed.exe', [
      'printf X | dd of=signed.exe bs=1 seek=520 conv=notrunc',
      'cp app.exe signed.exe',
      'rm signed.exe && osslsigncode sign -certs other.pem -key other.key -in app.exe -out signed.exe',
    ]);
  });

  /** Runs commands in a new folder, and `audit find` on their results. */
  function signingFolder() {
    const { cwd, guide } = open('osslsigncode', 'release-ec');
    const shell = async (command: string, code = 0) => {
      const ran = await guide.run(command);
      expect(ran.code, `${command}\n${ran.printed}`).toBe(code);
      return ran.printed;
    };
    const find = async (options: string, code = 0) => {
      await shell(`lastmile audit find ${options} --json --as auditor > found.json`, code);
      return JSON.parse(readFileSync(join(cwd, 'found.json'), 'utf8')).findings;
    };
    return { cwd, shell, find };
  }

  test.each([
    ['exe', windowsExecutable],
    ['msi', windowsInstaller],
  ])('`audit find` traces the nested signatures of a timestamped %s', async (type, unsigned) => {
    const { cwd, shell, find } = signingFolder();
    writeFileSync(join(cwd, `0.${type}`), unsigned());
    await shell(
      'openssl req -x509 -newkey rsa:2048 -noenc -keyout tsa.key -out tsa.pem -subj /CN=TSA -addext extendedKeyUsage=critical,timeStamping',
    );
    const sign = (key: string, options: string) =>
      shell(
        `lastmile-agent exec --as billing -- osslsigncode sign -pkcs11module "$PKCS11_MODULE_PATH" -key pkcs11:object=billing/${key} -certs certs/${key}.pem ${options}`,
      );
    await sign('release-ec', `-in 0.${type} -out 1.${type}`);
    await sign('release-rsa', `-nest -TSA-certs tsa.pem -TSA-key tsa.key -in 1.${type} -out 2.${type}`);
    const findings = await find(`--signature 1.${type} 2.${type}`, 5);
    expect(findings.map(({ entries }) => entries[0].key)).toEqual(
      ['release-ec', 'release-ec', 'release-rsa'].map((key) => `billing/${key}`),
    );
    expect(await find(`--file 2.${type}`, 5)).toMatchObject([{ verdict: 'signature-only', count: 2 }]);
    await find(`--file 0.${type}`, 4);
    expect(await find(`--signature <(head -c 1200 2.${type})`, 5)).toMatchObject([
      { count: 0, isConclusive: false },
    ]);
    await shell(findings[0].uncheckedContent.verifyWith.replace(' CA ', ' certs/ca.pem '));
  });

  test('`audit find` traces each form of `openssl cms`, and prints a command that verifies it', async () => {
    const { shell, find } = signingFolder();
    await shell('seq 5000 > CONTENT && cp certs/ca.pem CA');
    const forms = ['-binary -outform DER', '-binary -outform DER -nodetach -stream -keyid', '-outform SMIME'];
    for (const [i, form] of forms.entries()) {
      await shell(
        `lastmile-agent exec --as billing -- openssl cms -sign -engine pkcs11 -keyform engine -inkey pkcs11:object=billing/release-ec -signer certs/release-ec.pem -in CONTENT ${form} -out "it's ${i}"`,
      );
    }
    const findings = await find('--signature it*', 5);
    expect(findings).toHaveLength(forms.length);
    for (const { uncheckedContent } of findings) await shell(uncheckedContent.verifyWith);
  });

  describe.each(['release-ec', 'release-rsa'])(
    'third-party PKCS#11 tools that use the key %s through the agent',
    (key) => {
      const isRsa = key === 'release-rsa';

      test('pkcs11-tool lists the key and signs', async () => {
        const fill = { 'ECDSA --input-file notes.sha256': 'SHA256-RSA-PKCS --input-file notes.txt' };
        const { guide, followAll } = open('pkcs11-tool', key, isRsa ? { fill } : {});
        expect(await followAll()).not.toContain('payments/');
        if (isRsa) return;
        const forgeries = detachedForgeries('notes.txt', 'notes.sig');
        await expectRefusals(guide, '-verify public.pem', 'notes.txt notes.sig', forgeries);
      });

      test("GnuTLS's p11tool and certtool sign through the agent as the guide describes", async () => {
        const { guide, followAll } = open('p11tool', key);
        await followAll();
        await expectRefusals(guide, '-verify -noout', 'request.pem', [CHANGED_REQUEST]);
      });

      test.each([17, 25])('jarsigner and keytool of JDK %i sign', async (version) => {
        // The audit query must find this run's entry, not that of the other JDK.
        const fill = { 'app.jar': `app-${version}.jar` };
        const { guide, followAll, read } = open('jarsigner', key, {
          env: { PATH: pathWithAgent(jdks[version]!) },
          fill,
        });
        await followAll();
        const jar = fill['app.jar'];
        expect(
          await guide.run(`jar --extract --file ${jar} META-INF
            openssl cms -verify -binary -inform DER -in META-INF/BILLING_.[ER]* -content META-INF/BILLING_.SF -CAfile certs/ca.pem`),
        ).toMatchObject({ code: 0 });
        const signatureFile = read('META-INF/BILLING_.SF').toString();
        expect(signatureFile).toContain(`Created-By: ${version}`);
        expect(read(`META-INF/BILLING_.${isRsa ? 'RSA' : 'EC'}`).includes(caCertificate())).toBe(true);
        if (isRsa || version !== 17) return;
        await expectRefusals(guide, 'CHECK=', jar, [
          `echo forged > hello.txt && jar --update --file ${jar} hello.txt`,
          `jar --create --no-manifest --file ${jar} hello.txt`,
          `jar --create --file ${jar} hello.txt && jarsigner -keystore other.p12 -storepass unused ${jar} other`,
        ]);
        await expectRefusals(guide, '-verify -noout', 'request.pem', [
          CHANGED_REQUEST.replace('billing', 'release'),
        ]);
      });

      test("apksigner signs an Android package through the agent's PKCS#11 interface", async () => {
        const { guide, cwd, followAll } = open('apksigner', key, { env: { PATH: pathWithAgent(jdks[17]!) } });
        writeFileSync(join(cwd, 'AndroidManifest.xml'), androidManifest());
        await must('python3', ['-m', 'zipfile', '--create', 'app.apk', 'AndroidManifest.xml'], { cwd });
        await followAll();
        expect((await guide.run('jarsigner -verify app.apk')).printed).toContain('jar verified.');
        if (isRsa) return;
        await expectRefusals(guide, 'SIGNER=', 'app.apk', [
          'printf X | dd of=app.apk bs=1 seek=60 conv=notrunc',
          'python3 -m zipfile --create app.apk AndroidManifest.xml',
          'apksigner sign --ks other.p12 --ks-pass pass:unused app.apk',
        ]);
      });

      test('ssh-keygen signs a certificate', async () => {
        const { guide, followAll, read } = open('ssh-keygen', key);
        await followAll();
        const certificate = Buffer.from(read('user-cert.pub').toString().split(' ')[1]!, 'base64');
        // The CA's key and the signature are the last two fields.
        const caKey = Buffer.from(read('ca.pub').toString().split(' ')[1]!, 'base64');
        const signed = certificate.subarray(0, certificate.indexOf(caKey) + caKey.length);
        const [, value] = sshStrings(certificate.subarray(signed.length + 4));
        const padded = (integer: Buffer) => Buffer.concat([Buffer.alloc(32), integer]).subarray(-32);
        const signature = isRsa ? value! : Buffer.concat(sshStrings(value!).map(padded));
        const verifier = { key: publicKey(key), dsaEncoding: 'ieee-p1363' } as const;
        expect(verify(isRsa ? 'sha512' : 'sha256', signed, verifier, signature)).toBe(true);
        const found = await guide.run(
          `lastmile audit find --signature <(echo ${signature.toString('hex')}) --as auditor`,
        );
        expect(found).toMatchObject({ code: 0, printed: expect.stringContaining('made here') });
      });

      test('nginx serves TLS 1.3', async () => {
        const port = await freePort();
        const serve = async (command: string) => {
          const child = spawn('bash', ['-c', `exec env ${command}`], {
            cwd,
            env: { ...env, ...SERVER_ENV, PATH: pathWithAgent(dirname(NGINX)) },
            stdio: ['ignore', 'ignore', 'inherit'],
          });
          const closed = once(child, 'close');
          onTestFinished(async () => {
            child.kill();
            await closed;
          });
          const accepts = () => {
            const socket = connect(port, '127.0.0.1');
            return once(socket, 'connect').finally(() => socket.destroy());
          };
          await vi.waitFor(accepts, { timeout: 60_000, interval: 100 });
        };
        const { cwd, followAll } = open('nginx', key, {
          fill: { 8443: String(port) },
          instead: { 'OPENSSL_CONF=': serve },
        });
        await followAll();
      });
    },
  );

  test("a workload without access to any key sees no objects in pkcs11-tool, and cannot sign with another workload's key", async () => {
    await setup.run('lastmile client add shipping --spiffe-id spiffe://example.org/ns/shipping/sa/api');
    const tool =
      'lastmile-agent exec --as shipping --certificates certs -- pkcs11-tool --module "$PKCS11_MODULE_PATH"';
    const listed = await setup.run(`${tool} --list-objects`);
    expect(listed).toMatchObject({ code: 0, printed: expect.stringContaining('matches no key version') });
    expect(listed.printed.replace(/^.*matches no key version.*\n/gm, '')).toMatch(/^Using slot 0 .*\n$/);
    const signed = await setup.run(
      `${tool} --sign --mechanism ECDSA --id ${idOf('billing/release-ec')} --input-file release-ec.csr`,
    );
    expect(signed).toMatchObject({ code: 1, printed: expect.stringContaining('Private key not found') });
  });

  const caCertificate = () => new X509Certificate(readFileSync(join(home, 'certs/ca.pem'))).raw;
  const idOf = (key: string) => createHash('sha256').update(key).digest('hex').slice(0, 40);
});
