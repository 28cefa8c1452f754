/** The current code reads the dossiers, public-key digests and ML-DSA issuer that the fixtures hold. */

import { createPublicKey, hash, X509Certificate } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { serveInstance } from '../../fakes/instance/instance.ts';
import { operator, status } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import { lastmileIn } from './audit-checks.ts';
import { ATTESTED_KEY, DOSSIERS, disguiseTokens, ML_DSA_CA } from './dossiers-and-claims.ts';
import { unpackInstance, WITH_DOSSIERS } from './stored-instance.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');

const digestOf = (pem: string) =>
  hash('sha256', createPublicKey(pem).export({ type: 'spki', format: 'der' }));

async function unpack(name: string) {
  const stored = await unpackInstance(name);
  onTestFinished(() => rmSync(stored.parent, { recursive: true, force: true }));
  return stored;
}

describe.each(WITH_DOSSIERS)('the current code on the data of release %s', (commit) => {
  it.each(DOSSIERS)('verifies the $format evidence in $file offline', async ({ format, file }) => {
    const stored = await unpack(`${commit}-attested`);
    const { verifierKey, publicKeyPem } = stored.made;
    const verify = `audit verify --dossier ${file} --verifier-key ${verifierKey} --require-attestation`;
    const { attestation } = await lastmileIn(stored, `${verify} --attestation-root ${format}.root`);
    expect(attestation).toMatchObject({
      isComplete: true,
      versions: [{ key: ATTESTED_KEY, version: 1, keys: [{ sha256: digestOf(publicKeyPem) }] }],
    });
  });

  it("rejects a dossier whose receipt has another public key's digest", async () => {
    const { parent, made } = await unpack(`${commit}-attested`);
    const dossier = readFileSync(join(parent, 'dossier.json'), 'utf8');
    writeFileSync(join(parent, 'forged'), dossier.replaceAll(digestOf(made.publicKeyPem), '0'.repeat(64)));
    const verify = `audit verify --dossier forged --verifier-key ${made.verifierKey} --attestation-root marvell.root`;
    expect((await typeIn(parent, verify.split(' '))).code).toBe(4);
  });

  it('creates a new dossier from the old log and the same evidence', async () => {
    await using cleanup = new AsyncDisposableStack();
    const stored = await unpack(`${commit}-attested`);
    await disguiseTokens(stored, cleanup);
    cleanup.adopt(await serveInstance(stored), async (broker) => void (await broker.end()));
    const files = stored.made.evidence.yubihsm.map((name) => `--attestation ${name}`).join(' ');
    const create = `keys dossier ${ATTESTED_KEY} ${files} --attestation-root yubihsm.root --require-attestation`;
    expect(await lastmileIn(stored, `${create} --as operator`)).toMatchObject({
      attestation: { isComplete: true },
    });
  });

  it('reads the digests that a member recorded for the public keys on a token that it lacked', async () => {
    const stored = await unpack(`${commit}-claims`);
    const query = 'audit query --directory broker-2/audit --operation record-public-key --key payments/jwt';
    const { entries } = await lastmileIn(stored, query);
    expect(entries.map(({ entry }) => entry)).toMatchObject([
      { kind: 'key-proof', version: 1, detail: { publicKeySha256: expect.stringMatching(/^[0-9a-f]{64}$/) } },
    ]);
  });

  // test/counterparts/old-ml-dsa-issuer.test.ts adds the token.
  it("loads an ML-DSA issuer's profiles, certificates and CRL without its token", async () => {
    await using cleanup = new AsyncDisposableStack();
    const stored = await unpack(`${commit}-ml-dsa`);
    await editYaml(stored, (yaml) => yaml.deleteIn(['tokens', 2]));
    // The stored CRL lasts a day, and the broker serves no expired one.
    cleanup.adopt(await serveInstance({ ...stored, program }), async (broker) => void (await broker.end()));
    const serialOf = (pem: string) => new X509Certificate(pem).serialNumber.toLowerCase();
    const { certificates } = await lastmileIn(
      stored,
      `certificates list --issuer ${ML_DSA_CA} --as operator`,
    );
    expect(certificates).toMatchObject([
      { serial: serialOf(stored.made.revoked), reasonCode: 'superseded' },
      { serial: serialOf(stored.made.valid) },
      { serial: serialOf(stored.made.root) },
    ]);
    await using admin = await operator(stored);
    await expect
      .poll(async () => (await status(admin)).publication?.crls, { timeout: 30_000 })
      .toMatchObject([{ key: ML_DSA_CA, number: stored.made.crlNumber, revoked: 1 }]);
  });
});
