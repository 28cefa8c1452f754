import { execFileSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { readApproverKey } from '../../../policy/load/approver-key.ts';
import { parseSshCertificate } from '../../../policy/load/ssh-key.ts';
import { typedSigner } from '../../../test/fakes/key-use/typed-signer.ts';
import { signaturesIn } from '../../evidence/find/signature-file.ts';
import { sshKeyBlob, sshStrings } from '../../proto/ssh-format.ts';
import { factsForApprovers } from '../content-for-approvers.ts';
import { sshCertificateRequest } from './sign-ssh-certificate.ts';

const NOW = Date.UTC(2026, 2, 1, 12);
const CALLER = 'spiffe://example.org/ci';
const blobOf = (algorithm: string) =>
  sshKeyBlob({ ...typedSigner(algorithm).publicKey.export({ format: 'jwk' }) })!;
const line = (type: string, ...parts: Uint8Array[]) => `${type} ${Buffer.concat(parts).toString('base64')}`;
const fido = (type: string, plain: Buffer) =>
  line(type, sshStrings(type), plain.subarray(4 + plain.readUInt32BE()), sshStrings('ssh:'));
const RSA = blobOf('RS256');
const ED25519 = line('ssh-ed25519', blobOf('Ed25519'));

const request = (more = {}, now = NOW) =>
  sshCertificateRequest(
    {
      key: 'ssh/ca',
      version: 0,
      algorithm: '',
      publicKey: `${ED25519} a comment\n`,
      type: '',
      principals: ['deploy'],
      lifetimeSeconds: 3600,
      keyId: '',
      extensions: [],
      criticalOptions: [],
      ...more,
    },
    CALLER,
    now,
  );
const issue = async (more = {}, algorithm = 'ES256') =>
  Buffer.from(await typedSigner(algorithm).sign(request(more))).toString();
/** ssh-keygen verifies the CA's signature when it loads a certificate. */
const keygen = (flag: string, input: string) =>
  execFileSync('ssh-keygen', [flag, '-f', '-'], { input, env: { ...process.env, TZ: 'UTC' }, stdio: 'pipe' })
    .toString()
    .replaceAll(/\s+/g, ' ');

describe('ssh-keygen compatibility', () => {
  it.each([
    ['ES256', 'ecdsa-sha2-nistp256'],
    ['ES384', 'ecdsa-sha2-nistp384'],
    ['ES512', 'ecdsa-sha2-nistp521'],
    ['Ed25519', 'ssh-ed25519'],
    ['RS256', 'rsa-sha2-256'],
    ['RS512', 'rsa-sha2-512'],
  ])('ssh-keygen accepts a certificate from an %s CA', async (algorithm, name) => {
    expect(keygen('-L', await issue({}, algorithm))).toContain(`(using ${name})`);
  });

  it.each([
    ['ssh-ed25519', ED25519],
    ['ssh-rsa', line('ssh-rsa', RSA)],
    ['ecdsa-sha2-nistp256', line('ecdsa-sha2-nistp256', blobOf('ES256'))],
    ['ecdsa-sha2-nistp384', line('ecdsa-sha2-nistp384', blobOf('ES384'))],
    ['ecdsa-sha2-nistp521', line('ecdsa-sha2-nistp521', blobOf('ES512'))],
    ['sk-ssh-ed25519', fido('sk-ssh-ed25519@openssh.com', blobOf('Ed25519'))],
    ['sk-ecdsa-sha2-nistp256', fido('sk-ecdsa-sha2-nistp256@openssh.com', blobOf('ES256'))],
  ])('certifies a key of type %s', async (type, publicKey) => {
    const certificate = await issue({ publicKey });
    const fingerprint = keygen('-l', publicKey).split(' ')[1];
    const shown = keygen('-L', certificate);
    expect(shown).toContain(`Type: ${type}-cert-v01@openssh.com user certificate`);
    expect(shown).toContain(`-CERT ${fingerprint} `);
    expect(shown).toContain(`Key ID: "${CALLER}" Serial: ${parseSshCertificate(certificate).serial} `);
    expect(request({ publicKey }).facts['publicKey']).toMatchObject({ fingerprint });
  });

  it('encodes the requested fields, with options in lexical order', async () => {
    const certificate = await issue({
      principals: ['deploy', 'backup', 'deploy'],
      keyId: 'job 7',
      extensions: ['permit-pty', 'login@example.org=a', 'permit-X11-forwarding'],
      criticalOptions: ['source-address=10.0.0.0/8,::1', 'force-command=backup --level=1'],
    });
    expect(keygen('-L', certificate)).toMatch(
      /Key ID: "job 7" Serial: \d+ Valid: from 2026-03-01T11:59:00 to 2026-03-01T13:00:00 Principals: deploy backup Critical Options: force-command backup --level=1 source-address 10.0.0.0\/8,::1 Extensions: login@example.org UNKNOWN OPTION.* \(len 5\) permit-X11-forwarding permit-pty $/,
    );
    expect(keygen('-L', await issue({ type: 'host' }))).toContain('host certificate');
  });

  it('ssh-keygen rejects an altered certificate', async () => {
    const [type, encoded] = (await issue()).split(' ');
    const blob = Buffer.from(encoded!, 'base64');
    blob.write('D', blob.indexOf('deploy'));
    expect(() => keygen('-L', line(type!, blob))).toThrow(/incorrect signature/);
  });
});

it('draws a nonce and a serial for each request, and keeps them for a retry', async () => {
  const signer = typedSigner('Ed25519');
  const first = request();
  const signed = Buffer.from(await signer.sign(first)).toString();
  expect(Buffer.from(await signer.sign(first)).toString()).toBe(signed);
  const other = Buffer.from(await signer.sign(request())).toString();
  expect(parseSshCertificate(other).serial).not.toBe(parseSshCertificate(signed).serial);
  expect(other.slice(0, 120)).not.toBe(signed.slice(0, 120));
});

it('shows approvers the principals, lifetime and extensions, unchanged when the request is retried later', () => {
  const shown = (now: number) => factsForApprovers('ssh', request({ extensions: ['permit-pty'] }, now).facts);
  expect(shown(NOW + 90_000)).toEqual(shown(NOW));
  expect(JSON.parse(String(shown(NOW).attachment))).toMatchObject({
    principals: ['deploy'],
    lifetime: 3600,
    extensions: { 'permit-pty': '' },
  });
});

const weak = generateKeyPairSync('rsa', { modulusLength: 1024 }).publicKey.export({ format: 'jwk' });
const padded = [sshStrings('ssh-rsa', Buffer.of(0, 1, 0, 1)), RSA.subarray(18)];
it.each([
  [{ principals: [] }, 'principals is empty'],
  ...['', '*', 'a?', 'a,root', 'a b', 'a\n', 'a\0', '!a', 'ä', 'a'.repeat(256)].map(
    (name) => [{ principals: ['deploy', name] }, 'a principal must be'] as const,
  ),
  [{ principals: Array.from({ length: 257 }, (_, i) => `u${i}`) }, 'more than 256'],
  [{ principals: Array.from({ length: 40 }, (_, i) => `${i}`.padEnd(255, 'u')) }, 'over 8 KiB'],
  [{ lifetimeSeconds: 0 }, 'lifetime_seconds'],
  [{ lifetimeSeconds: 31622401 }, 'lifetime_seconds'],
  [{ type: 'both' }, 'user or host'],
  [{ keyId: 'a\nb' }, 'key_id'],
  [{ type: 'host', extensions: ['permit-pty'] }, 'host certificate cannot'],
  [{ extensions: ['permit-tty'] }, 'unknown name permit-tty'],
  [{ extensions: ['force-command=ls'] }, 'unknown name force-command'],
  [{ extensions: ['permit-pty=yes'] }, 'takes no value'],
  [{ extensions: ['a@b\u001b'] }, 'NAME or NAME=VALUE'],
  [{ criticalOptions: ['force-command'] }, 'needs a value'],
  [{ criticalOptions: ['force-command=a', 'force-command=b'] }, 'twice'],
  [{ criticalOptions: ['source-address=10.0.0.0/33'] }, 'CIDR'],
  [{ criticalOptions: ['source-address=::1,example.org'] }, 'CIDR'],
  [{ algorithm: 'PS256' }, 'SSH does not support'],
  [{ publicKey: '' }, 'not an OpenSSH public key'],
  [{ publicKey: ED25519.slice(0, -8) }, 'truncated'],
  [{ publicKey: `${ED25519} a\n${ED25519}` }, 'one line'],
  [{ publicKey: line('ssh-ed25519', sshStrings('ssh-ed25519', Buffer.alloc(32))) }, 'small-order'],
  [{ publicKey: line('ssh-rsa', sshKeyBlob({ ...weak })!) }, 'is an RSA key that'],
  [{ publicKey: line('ssh-rsa', ...padded) }, 'canonical'],
])('rejects an SSH certificate request with %j', (more, message) => {
  expect(() => request(more)).toThrow(
    expect.objectContaining({ reason: 'REQUEST_INVALID', message: expect.stringContaining(message) }),
  );
});

it('rejects a certificate as the subject key, and a CA key that SSH does not support', async () => {
  const publicKey = await issue();
  expect(() => request({ publicKey })).toThrow('unsupported type');
  await expect(issue({}, 'ML-DSA-65')).rejects.toThrow('SSH does not support');
});

it('`audit find` reads each SSH certificate in a file, skips plain public keys, and reports a truncated certificate', async () => {
  const certificate = await issue();
  const skipped: string[] = [];
  const file = Buffer.from(`${certificate} Zoë\n${ED25519}\n${await issue({}, 'Ed25519')}\n`);
  expect(signaturesIn(file, 'file', (item) => skipped.push(item))).toHaveLength(2);
  expect(skipped).toEqual(['item 2']);
  expect(() => signaturesIn(Buffer.from(certificate.slice(0, -40)))).toThrow('SSH certificate is truncated');
});

describe('an RFC 4716 public key', () => {
  const body = RSA.toString('base64').replace(/.{70}/g, '$&\n');
  const file = `---- BEGIN SSH2 PUBLIC KEY ----\nSubject: me\nComment: "a long \\\ncomment"\n${body}\n---- END SSH2 PUBLIC KEY ----\n`;

  it.each(['\n', '\r\n', '\r'])(
    'is parsed as the same key as its OpenSSH form, with the line ending %j',
    (ending) => {
      const [publicKey, plain] = [file.replaceAll('\n', ending), line('ssh-rsa', RSA)];
      expect(request({ publicKey }).facts).toEqual(request({ publicKey: plain }).facts);
      expect(readApproverKey({ method: 'sshsig', publicKey }).key.publicKey).toBe(plain);
    },
  );

  it('rejects a key that is truncated or followed by another key', () => {
    for (const publicKey of [file.slice(0, 200), file + file, file + ED25519])
      expect(() => request({ publicKey })).toThrow('not one complete RFC 4716 public key');
  });
});
