/** Runs the TPM producer and the appraiser against swtpm and tpm2-tools. */

import { execFileSync } from 'node:child_process';
import { hash, randomBytes, X509Certificate } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { openTpm } from '../../../broker/client/identity/tpm.ts';
import { appraiseTpm, makeActivation } from '../../../broker/identity/tpm/appraise-tpm.ts';
import { createTpmCa, issueEkCertificate, tpmSource } from '../../fakes/identity/ek-certificate.ts';
import { type Swtpm, startSwtpm } from '../../fakes/identity/swtpm.ts';
import { Daemon } from '../modules/daemon.ts';

vi.setConfig({ testTimeout: 120_000 });
const ca = await createTpmCa();
const source = tpmSource(ca, { pcrs: [16, 0, 1, 2, 3, 4, 5, 6, 7, 23] });
const machine = await startSwtpm(await ca.intermediate());
afterAll(() => machine.stop());
afterEach(() => void vi.unstubAllEnvs());
await machine.extend(7, 'secure boot');
const [seed, binding] = [randomBytes(32), randomBytes(32)];
const tpm = await openTpm(machine);
const activation = (keys = tpm.keys, from = source) => ({
  ...makeActivation(keys, seed, from, Date.now()),
  pcrs: from.pcrs,
});
const content = await tpm.evidence(activation(), binding);
const good = JSON.parse(String(content));

const json = (value: object) => Buffer.from(JSON.stringify(value));
const appraise = (evidence: Buffer, from = source) =>
  appraiseTpm({ content: evidence, binding, now: Date.now() }, seed, from).claims;
const failure = (reason: string, text: string) =>
  expect.objectContaining({ reason: `EVIDENCE_${reason}`, message: expect.stringContaining(text) });
const read = (file: string) => readFileSync(join(machine.directory, file)).toString('base64');

async function attest(options: Parameters<typeof openTpm>[0], from = source) {
  const opened = await openTpm(options);
  return appraise(await opened.evidence(activation(opened.keys, from), binding), from);
}

async function start(...args: Parameters<typeof startSwtpm>) {
  const started = await startSwtpm(...args);
  onTestFinished(() => started.stop());
  return started;
}

async function handles(of: Swtpm) {
  let listed = '';
  for (const kind of ['transient', 'loaded-session', 'saved-session'])
    listed += await of.tool(`getcap handles-${kind}`);
  return listed;
}

/** Returns an environment in which a shell script replaces one tool. */
function wrap(tool: string, script: string) {
  const bin = mkdtempSync(join(machine.directory, 'bin-'));
  writeFileSync(join(bin, tool), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return { PATH: `${bin}:${process.env['PATH']}` };
}

test('valid TPM evidence yields the EK fingerprint and PCR values as claims, and tpm2_checkquote accepts its quote', async () => {
  expect(appraise(content)).toMatchObject({
    ek: machine.ek,
    pcr7: await machine.pcr(7),
    pcr16: '0'.repeat(64),
  });
  for (const field of ['akPublic', 'quote', 'signature'])
    writeFileSync(join(machine.directory, field), good[field], 'base64');
  const check = (nonce: Buffer) =>
    machine.tool(`checkquote -u akPublic -m quote -s signature -g sha256 -q ${nonce.toString('hex')}`);
  await check(binding);
  await expect(check(seed)).rejects.toThrow('nonce');
});

test.each(['rsa', 'ecc384', 'rsa3072'] as const)('attests with an %s EK', async (algorithm) => {
  const other = await start(ca, { algorithm });
  expect((await attest(other))['ek']).toBe(other.ek);
  expect(await handles(other)).toBe('');
});

test('attests with the persistent EK and the certificate that swtpm_setup creates', async () => {
  const manufacture = async (directory: string) => {
    const files = { signingkey: 'key.pem', issuercert: 'issuer.pem', certserial: 'serial', statedir: '' };
    const lines = Object.entries(files).map(([key, file]) => `${key} = ${join(directory, file)}\n`);
    writeFileSync(join(directory, 'ca.conf'), lines.join(''));
    writeFileSync(
      join(directory, 'ca.options'),
      '--platform-manufacturer t\n--platform-version 1\n--platform-model t\n',
    );
    writeFileSync(
      join(directory, 'setup.conf'),
      `create_certs_tool = /usr/bin/swtpm_localca\ncreate_certs_tool_config = ${directory}/ca.conf\n` +
        `create_certs_tool_options = ${directory}/ca.options\n`,
    );
    const args = [
      '--tpm2',
      '--tpmstate',
      directory,
      '--create-ek-cert',
      '--config',
      join(directory, 'setup.conf'),
    ];
    execFileSync('swtpm_setup', args, { stdio: 'pipe' });
  };
  const other = await start(undefined, { algorithm: 'rsa', manufacture });
  const der = (file: string) => [
    new X509Certificate(readFileSync(join(other.directory, file))).raw.toString('base64'),
  ];
  const from = { ...source, roots: der('swtpm-localca-rootca-cert.pem'), intermediates: der('issuer.pem') };
  expect((await attest({ ...other, env: wrap('tpm2_createek', 'exit 1') }, from))['ek']).toBe(other.ek);
});

test('two concurrent TPM attestations succeed through the tpm2-abrmd resource manager', async () => {
  const other = await start(ca);
  const bus = `unix:path=${join(other.directory, 'bus')}`;
  const env = { PATH: '/usr/sbin:/usr/bin', DBUS_SESSION_BUS_ADDRESS: bus };
  const tcti = 'tabrmd:bus_type=session';
  const dbus = await Daemon.start(
    'dbus-daemon',
    ['--session', '--nofork', '--nosyslog', `--address=${bus}`],
    {
      isReady: () => readdirSync(other.directory).includes('bus'),
    },
  );
  onTestFinished(() => dbus.stop());
  const manager = await Daemon.start('tpm2-abrmd', ['--session', '--allow-root', `--tcti=${other.tcti}`], {
    env,
    isReady: () =>
      openTpm({ tcti, env }).then(
        () => true,
        () => false,
      ),
  });
  onTestFinished(() => manager.stop());
  const results = await Promise.all([attest({ tcti, env }), attest({ tcti, env })]);
  expect(results.map((claims) => claims['ek'])).toEqual([other.ek, other.ek]);
});

test('rejects a wrong challenge, a replayed quote, wrong PCRs and a wrong chain', async () => {
  const next = randomBytes(32);
  const now = Date.now();
  expect(() => appraiseTpm({ content, binding: next, now }, seed, source)).toThrow(
    failure('WRONG_HOLDER', 'another challenge'),
  );
  expect(() => appraiseTpm({ content, binding, now }, next, source)).toThrow(
    failure('INVALID', 'activation'),
  );
  expect(() => appraise(json({ ...good, pcrs: { ...good.pcrs, 7: '0'.repeat(64) } }))).toThrow(
    failure('INVALID', 'do not match the digest'),
  );
  const foreign = tpmSource(await createTpmCa());
  expect(() => activation(tpm.keys, foreign)).toThrow(failure('UNTRUSTED', 'EK certificate'));
  expect(() => appraise(content, foreign)).toThrow(failure('UNTRUSTED', 'EK certificate'));
});

test.each(['akPublic', 'quote', 'signature'])('rejects a truncated or oversized %s', (field) => {
  const bytes = Buffer.from(good[field], 'base64');
  const withField = (changed: Buffer) => () =>
    appraise(json({ ...good, [field]: changed.toString('base64') }));
  expect(withField(bytes.subarray(0, -1))).toThrow(failure('INVALID', 'truncated'));
  expect(withField(Buffer.concat([bytes, Buffer.alloc(2000)]))).toThrow(failure('INVALID', 'trailing'));
});

test('rejects an AK from another TPM', async () => {
  const other = await openTpm(await start(ca));
  const theirs = JSON.parse(String(await other.evidence(activation(other.keys), binding)));
  const mixed = json({ ...theirs, ekCertificates: good.ekCertificates });
  expect(() => appraise(mixed)).toThrow(failure('INVALID', 'activation'));
  for (const each of [tpm, other])
    await expect(each.evidence(activation(mixed), binding)).rejects.toEqual(
      failure('UNAVAILABLE', 'tpm2_activatecredential failed'),
    );
  expect(await handles(machine)).toBe('');
});

async function createKey(algorithm: string, attributes: string) {
  const fixed = 'fixedtpm|fixedparent|sensitivedataorigin|userwithauth|noda';
  await machine.tool(`createprimary -C e -G ${algorithm} -a ${fixed}|${attributes} -c key.ctx`);
  await machine.tool('readpublic -c key.ctx -o key.pub');
  await machine.tool('flushcontext -t');
  return { ekCertificates: good.ekCertificates, akPublic: read('key.pub') };
}

test("rejects an attestation key that lacks the TPM's `restricted` attribute", async () => {
  const keys = await createKey('ecc256:ecdsa-sha256:null', 'sign');
  expect(() => activation(json(keys))).toThrow(failure('INVALID', 'restricted'));
  expect(() => appraise(json({ ...good, ...keys }))).toThrow(failure('INVALID', 'restricted'));
});

test.each(['rsassa', 'rsapss'])('accepts an RSA AK that signs with %s', async (scheme) => {
  const keys = await createKey(`rsa2048:${scheme}-sha256:null`, 'sign|restricted');
  const env = {
    PATH: [
      wrap('tpm2_createprimary', `cp ${machine.directory}/key.ctx ak.ctx`).PATH.split(':')[0],
      wrap('tpm2_quote', `exec /usr/bin/tpm2_quote --scheme ${scheme} "$@"`).PATH,
    ].join(':'),
  };
  const opened = await openTpm({ ...machine, env });
  expect(JSON.parse(String(opened.keys))).toEqual(keys);
  expect(appraise(await opened.evidence(activation(opened.keys), binding))['ek']).toBe(machine.ek);
});

test('concurrent TPM attestations all succeed, and leave no TPM handles or temporary files behind', async () => {
  const folder = join(machine.directory, 'tmp');
  mkdirSync(folder);
  vi.stubEnv('TMPDIR', folder);
  const results = await Promise.all([attest(machine), attest(machine), attest(machine)]);
  expect(results).toEqual(Array(3).fill(appraise(content)));
  expect([await handles(machine), readdirSync(folder)]).toEqual(['', []]);
});

test('retries a quote that fails because a PCR changed', async () => {
  const once = join(machine.directory, 'once');
  const script = `mkdir ${once} && tpm2_pcrextend 16:sha256=${'1'.repeat(64)} && exit 1\nexec /usr/bin/tpm2_quote "$@"`;
  const { pcr16 } = await attest({ ...machine, env: wrap('tpm2_quote', script) });
  expect(pcr16).toBe(await machine.pcr(16));
  expect(pcr16).not.toBe(good.pcrs[16]);
});

test('aborting an attestation fails it with EVIDENCE_UNAVAILABLE and leaves no open TPM session', async () => {
  const started = join(machine.directory, 'started');
  const env = wrap('tpm2_policysecret', `mkdir ${started}; exec sleep 600`);
  const abort = new AbortController();
  const pending = (await openTpm({ ...machine, env }, abort.signal)).evidence(activation(), binding);
  await vi.waitFor(() => readdirSync(started), 60_000);
  abort.abort();
  await expect(pending).rejects.toEqual(failure('UNAVAILABLE', 'in time'));
  expect(await handles(machine)).toBe('');
});

test('produces valid TPM evidence for a challenge that was issued before the machine rebooted', async () => {
  const pending = activation();
  await machine.reboot();
  expect(appraise(await tpm.evidence(pending, binding))['pcr7']).toBe('0'.repeat(64));
});

test('explains the failure if tpm2-tools, the TPM device, permission to open it or the endorsement password is missing', async () => {
  const refuses = (options: Parameters<typeof openTpm>[0], text: string) =>
    expect(openTpm(options)).rejects.toEqual(failure('UNAVAILABLE', text));
  await refuses({ ...machine, env: { PATH: machine.directory } }, 'install the package tpm2-tools');
  await refuses({ tcti: `${machine.tcti}-absent` }, 'cannot be opened');
  const device = join(machine.directory, 'device');
  writeFileSync(device, '', { mode: 0 });
  const unprivileged = process.getuid?.() === 0 ? 'setpriv --reuid=65534' : '';
  const env = wrap('tpm2_getcap', `exec ${unprivileged} /usr/bin/tpm2_getcap "$@"`);
  await refuses({ tcti: `device:${device}`, env }, 'group');
  const locked = await start(ca);
  await locked.tool('changeauth -c e password');
  await refuses(locked, '`endorsementPasswordFile`');
  const endorsementPasswordFile = join(locked.directory, 'the password');
  writeFileSync(endorsementPasswordFile, 'password\n');
  expect((await attest({ ...locked, endorsementPasswordFile }))['ek']).toBe(locked.ek);
});

test('takes the EK certificate from a PEM or DER file, and rejects a wrong file', async () => {
  const other = await start(undefined);
  await other.tool('nvdefine 0x1c00002 -C p -s 8 -a ppwrite|authread|no_da|platformcreate');
  const chain = await issueEkCertificate(
    await ca.intermediate(),
    readFileSync(join(other.directory, 'ek.der')),
  );
  const ekCertificateFile = join(other.directory, 'certificate');
  for (const content of [Buffer.concat(chain), chain.map((der) => new X509Certificate(der)).join('')]) {
    writeFileSync(ekCertificateFile, content);
    expect((await attest({ ...other, ekCertificateFile }))['ek']).toBe(other.ek);
  }
  await expect(attest({ ...machine, ekCertificateFile })).rejects.toThrow("is not for this TPM's EK");
  writeFileSync(ekCertificateFile, 'text');
  await expect(openTpm({ ...other, ekCertificateFile })).rejects.toThrow('no PEM or DER certificate');
});

test.each([
  ['ecc', 0x1c0000a, (x) => [Buffer.of(0, 32), Buffer.concat([x], 32), Buffer.of(0, 32), Buffer.alloc(32)]],
  ['rsa', 0x1c00002, (x) => [Buffer.of(1, 0), Buffer.concat([x], 256)]],
])('derives an %s EK from a stored template or nonce', async (algorithm, index, unique) => {
  const other = await start(undefined);
  const output = async (command) => {
    await other.tool(command);
    await other.tool('flushcontext -t');
    return readFileSync(join(other.directory, 'out'));
  };
  const nonce = Buffer.from('the nonce of a vendor');
  const template = await output(`createek -G ${algorithm} -c ek.ctx -f tpmt -u out`);
  const withUnique = (value) => {
    const tail = Buffer.concat(unique(value));
    return Buffer.concat([template.subarray(0, -tail.length), tail]);
  };
  await other.store(`${index + 1}`, nonce);
  await other.store(`${index + 2}`, withUnique(Buffer.of(0)));
  // The reference is a plain TPM2_CreatePrimary in the endorsement hierarchy.
  const header = Buffer.from('800200000000000001314000000b000000094000000900000000000004000000000000', 'hex');
  const command = Buffer.concat([header, withUnique(nonce), Buffer.alloc(6)]);
  command.writeUInt32BE(command.length, 2);
  command.writeUInt16BE(template.length, header.length - 2);
  const response = execFileSync('tpm2_send', ['--tcti', other.tcti], { input: command });
  const spki = await output(`readpublic -c ${response.readUInt32BE(10)} -f der -o out`);
  await other.store(`${index}`, (await issueEkCertificate(ca, spki))[0]);
  expect((await attest(other))['ek']).toBe(hash('sha256', spki));
  for (const at of [1, 2]) await other.tool(`nvundefine ${index + at} -C p`);
  await other.store(`${index + 2}`, withUnique(nonce));
  expect((await attest(other))['ek']).toBe(hash('sha256', spki));
});
