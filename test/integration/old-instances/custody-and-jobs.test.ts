/** The current code uses the CI job, sealed PIN, posture baseline and bootstrap CA that the fixtures hold. */

import { X509Certificate } from 'node:crypto';
import { cpSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { parseConfig } from '../../../broker/server/config/config.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { operator, refusal, status, tokenOf } from '../../fakes/instance/instance-clients.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import { lastmileIn } from './audit-checks.ts';
import { connectJob, ENCRYPTION_CONTEXT, ESCROW, signBound, signListed, trustJobIssuer } from './ci-job.ts';
import { configureSealedPin, decryptShare } from './custodians.ts';
import {
  type ReleaseRecord,
  type StoredInstance,
  unpackInstance,
  WITH_JOBS,
  WITH_NETWORKS,
  WITH_RETRIES,
} from './stored-instance.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');

/** Posture checks whose results depend on the date of the test run. */
const DATED_CHECKS = ['open-finding', 'rotation-overdue'];
const ISSUER_KEYS = 'attestation.issuers[github].jwks_file at example.org/lastmile/development';

describe.each(WITH_JOBS)('the current code on the data of release %s', (commit) => {
  let stored: StoredInstance<Required<ReleaseRecord>>;
  let tmpfs: string;
  let broker: RunningInstance;
  let job: LastmileClient;
  let entryFiles: string[];
  const path = (name: string) => join(stored.parent, name);
  const lastmile = (line: string) => lastmileIn(stored, line);
  const attempt = (line: string, input = '') =>
    typeIn(stored.parent, [...line.split(' '), '--json'], input, { LASTMILE_INSTANCE: stored.directory });
  const connectRun = (claims = {}) => connectJob(broker, claims, Date.parse(stored.made.to) + 3_600_000);

  beforeAll(async () => {
    stored = await unpackInstance(commit);
    entryFiles = globSync('**/entries/00*', { cwd: stored.parent });
    tmpfs = mkdtempSync('/dev/shm/lastmile-');
    cpSync(path('unsealed'), tmpfs, { recursive: true });
    await configureSealedPin(stored, tmpfs);
    await trustJobIssuer(stored);
    broker = await serveInstance({ ...stored, program });
    job = await connectRun();
  });
  afterAll(async () => {
    job?.close();
    await broker?.end();
    for (const directory of [tmpfs, stored.parent]) rmSync(directory, { recursive: true, force: true });
  });

  it('logs in with the PIN that the release unsealed', async () => {
    await using admin = await operator(broker);
    expect(tokenOf(await status(admin), 'a').state).toBe('ready');
  });

  it('accepts the failures in the posture baseline, and fails a new key only for other kinds', async () => {
    await lastmile('keys create later/key --purpose sign --algorithm ES256 --token a --as operator');
    const { code, out, err } = await attempt('audit posture --baseline posture.json --as auditor');
    expect(code, err).toBe(1);
    const { knownFailures, similarFailures, newFailures } = JSON.parse(out).changes;
    expect(knownFailures).toContainEqual(
      expect.objectContaining({ check: 'software-token', subject: 'job/data' }),
    );
    expect(similarFailures).toContainEqual(
      expect.objectContaining({ check: 'software-token', subject: 'later/key' }),
    );
    const undated = newFailures.filter(({ check }) => !DATED_CHECKS.includes(check));
    // From 0.4.0 on, a baseline records the settings, and `trustJobIssuer` has replaced the issuer's key.
    const drifted = WITH_RETRIES.includes(commit) ? [ISSUER_KEYS] : [];
    // From 0.5.0 on, the baseline already accepts keys that are on only one token.
    const unreplicated = stored.made.fields ? [] : ['later/key'];
    expect(new Set(undated.map(({ subject }) => subject))).toEqual(new Set([...unreplicated, ...drifted]));
    const known = knownFailures.map(({ check }) => check);
    expect(undated.filter(({ check }) => known.includes(check))).toEqual([]);
  });

  it.each(['bound', 'list'] as const)(
    'verifies the use of the %s approval from the compressed log',
    async (kind) => {
      const { id, leaf } = stored.made.job[kind];
      const bundle = `instance/audit/tile/entries/00${Math.floor(leaf / 256)}`;
      expect(entryFiles.filter((file) => file.startsWith(bundle))).toEqual([`${bundle}.zst`]);
      expect(
        await lastmile(`audit show ${leaf} --verifier-key ${stored.made.verifierKey} --as operator`),
      ).toMatchObject({
        entry: { inputs: { approval: { id } } },
        approval: { votes: [{ approver: 'alice' }], problems: [] },
      });
    },
  );

  it('gives the last use of the bound approval only to its run', async () => {
    await using other = await connectRun({ run_id: '2' });
    expect((await refusal(signBound(other))).reason).toBe('APPROVAL_REQUIRED');
    expect((await signBound(job)).signature).toHaveLength(64);
    expect((await refusal(signBound(job))).reason).toBe('APPROVAL_REQUIRED');
  });

  it('signs only the file of the approved list that the release did not sign', async () => {
    expect(await refusal(signListed(job, 'a.tar'))).toMatchObject({
      reason: 'POLICY_DENIED',
      metadata: { signed_under: stored.made.job.list.id },
    });
    expect((await signListed(job, 'b.tar')).signature).toHaveLength(64);
  });

  it('decrypts a ciphertext only with its encryption context', async () => {
    const request = { key: 'job/data', ciphertext: Buffer.from(stored.made.job.ciphertext, 'base64') };
    const { plaintext } = await job.decrypt({ ...request, encryptionContext: ENCRYPTION_CONTEXT });
    expect(Buffer.from(plaintext).toString('base64')).toBe(stored.made.message);
    const other = { ...request, encryptionContext: { ...ENCRYPTION_CONTEXT, customer: 'Zoe' } };
    expect((await refusal(job.decrypt(other))).reason).toBe('CIPHERTEXT_REJECTED');
  });

  it('recovers an escrowed secret, and counts the guess made at the release', async () => {
    const request = { ...ESCROW, record: Buffer.from(stored.made.job.escrow, 'base64') };
    expect(await refusal(job.recover({ ...request, passcode: 'wrong' }))).toMatchObject({
      reason: 'CIPHERTEXT_REJECTED',
      metadata: { attempts_left: '1' },
    });
    const { secret } = await job.recover(request);
    expect(Buffer.from(secret).toString('base64')).toBe(stored.made.message);
    expect((await refusal(job.recover(request))).reason).toBe('RATE_LIMITED');
  });

  it('restores the sealed PIN from the backup, unseals it with two shares, and logs in', async () => {
    await broker.end();
    for (const lost of [tmpfs, path('instance/state'), path('instance/sealed/pin.sealed')])
      rmSync(lost, { recursive: true });
    await lastmile(`restore backup --keep-log --reason test --verifier-key ${stored.made.verifierKey}`);
    const unseal = async (custodian: string) => {
      const { code, out, err } = await attempt('pin unseal --token a', await decryptShare(stored, custodian));
      expect(code, err).toBe(0);
      return JSON.parse(out);
    };
    expect(await unseal('c2')).toMatchObject({ state: 'sealed' });
    expect(await unseal('c3')).toMatchObject({ state: 'unsealed', custodians: ['c2', 'c3'] });
    const pin = readFileSync(path('instance/secrets/token-a.pin'), 'utf8').trim();
    const encoding = WITH_NETWORKS.includes(commit) ? 'utf-16le' : 'utf-8';
    expect(new TextDecoder(encoding).decode(readFileSync(join(tmpfs, 'a'))).trim()).toBe(pin);

    broker = await serveInstance({ ...stored, program });
    await using admin = await operator(broker);
    expect(tokenOf(await status(admin), 'a').state).toBe('ready');
  });

  it('issues and renews certificates with the bootstrap CA', async () => {
    // The CA expires ten years after the recording.
    using _now = vi.spyOn(Date, 'now').mockReturnValue(Date.parse(stored.made.to) + 86_400_000);
    const ca = '--ca-dir production/ca --ca-passphrase-file production/passphrase';
    await lastmile(`ca issue spiffe://example.org/human/bob --out bob.pem ${ca}`);
    await lastmile(`ca sign production/etc/client/operator.pem --allow-expired --out alice.pem ${ca}`);
    const certificate = (name: string) => new X509Certificate(readFileSync(path(name)));
    const root = certificate('production/etc/svid/svid_bundle.pem');
    for (const name of ['alice', 'bob']) {
      const issued = certificate(`${name}.pem`);
      expect(issued.subjectAltName).toBe(`URI:spiffe://example.org/human/${name}`);
      expect(issued.verify(root.publicKey)).toBe(true);
    }
  });

  it('parses the configuration of `init --production --own-ca`', () => {
    const file = path('production/etc/lastmile.yaml');
    expect(parseConfig(readFileSync(file), { file })).toMatchObject({
      profile: 'production',
      administrators: ['spiffe://example.org/human/alice'],
    });
  });
});

// Only release 0.9.0 recorded such a CA. Its key is encrypted under U+FFFD in place of each letter.
it('opens a CA whose passphrase is in Windows-1251 only to replace that passphrase', async () => {
  const stored = await unpackInstance('09644279');
  onTestFinished(() => rmSync(stored.parent, { recursive: true }));
  using _now = vi.spyOn(Date, 'now').mockReturnValue(Date.parse(stored.made.to) + 86_400_000);
  const cwd = join(stored.parent, 'windows-1251');
  const ca = (line: string, passphrase: string) =>
    typeIn(cwd, `ca ${line} --ca-dir ca --ca-passphrase-file ${passphrase}`.split(' '));
  const issue = 'issue spiffe://example.org/human/bob --out bob.pem';
  expect(await ca(issue, 'passphrase')).toMatchObject({
    code: 2,
    err: expect.stringMatching(/not valid UTF-8.*ca passphrase/s),
  });

  writeFileSync(join(cwd, 'new'), 'длинный пароль 2027\n', { mode: 0o600 });
  expect(await ca('passphrase --new-passphrase-file new', 'passphrase')).toMatchObject({ code: 0 });
  expect(await ca(issue, 'new')).toMatchObject({ code: 0 });
  const certificate = (name: string) => new X509Certificate(readFileSync(join(cwd, name)));
  expect(certificate('bob.pem').verify(certificate('etc/svid/svid_bundle.pem').publicKey)).toBe(true);
});
