import { constants, createPublicKey, verify } from 'node:crypto';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { pathWithAgent, startAgent } from '../fakes/agent/agent.ts';
import { expectRefusals } from '../fakes/commands/forgeries.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { BUILD_IMAGE, ORAS, REGISTRY, startRegistry } from '../fakes/releases/image-registry.ts';
import { condaBin, MICROMAMBA } from './conda.ts';
import { counterpart } from './support.ts';
import { VAULT_OFFLINE } from './vault.ts';

const CURL = { what: 'curl', from: 'Debian: apt-get install curl' };

counterpart("the agent's Vault Transit API", [MICROMAMBA, CURL, REGISTRY], () => {
  let instance: RunningInstance;
  let payments: Awaited<ReturnType<typeof startAgent>>;
  let PATH: string;
  beforeAll(async () => {
    const packages = ['cosign=3.0.4', 'go-sops=3.13.1', 'vault=2.0.1', ORAS];
    PATH = pathWithAgent(...(await Promise.all(packages.map((name) => condaBin(name)))));
    instance = await startInstance();
    payments = await startAgent(['transit', '--instance', instance.directory, '--as', 'payments']);
  });
  afterAll(async () => {
    await payments?.stop();
    await instance?.stop();
  });

  /** A shell in a new folder. No tool has a default address, a version check or a remote TUF repository. */
  function open(page: string) {
    const cwd = mkdtempSync(join(dirname(instance.directory), 'work-'));
    const offline = {
      TUF_MIRROR: `file://${cwd}`,
      SOPS_DISABLE_VERSION_CHECK: 'true',
      ...VAULT_OFFLINE,
    };
    const env = { ...payments.env, ...offline, PATH, HOME: cwd, LASTMILE_INSTANCE: instance.directory };
    const guide = new Guide(`docs/integrations/${page}.md`, { cwd, env });
    const sh = async (command: string) => {
      const { code, printed } = await guide.run(command);
      expect(code, `${command}\n${printed}`).toBe(0);
      return printed;
    };
    return { guide, sh, cwd, read: (name: string) => readFileSync(join(cwd, name), 'utf8') };
  }
  const signatureIn = (text: string) => Buffer.from(/vault:v\d+:([\w+/=]+)/.exec(text)![1]!, 'base64');
  const SIGN_BLOB =
    'cosign sign-blob app.txt --key hashivault://release --signing-config no-services.json --trusted-root empty-root.json';

  it("the documented curl commands produce a valid signature, and the audit log records the caller's stated reason", async () => {
    const { guide, sh } = open('transit');
    // test/journeys/rotation.test.ts follows this section.
    const printed = await guide.without('Rotate').follow();
    expect(guide.left()).toEqual([]);
    const pem = await sh('lastmile public-key payments/jwt --as payments');
    expect(verify('sha256', Buffer.from('hello'), pem, signatureIn(printed))).toBe(true);
    expect(await sh(`lastmile audit show ${JSON.parse(printed).data.log.leaf_index} --as auditor`)).toContain(
      'first try',
    );
  });

  it('the cosign guide runs as written, and cosign signs with the new key version after a rotation', async () => {
    const { guide, sh, read, cwd } = open('cosign');
    await using registry = await startRegistry(cwd);
    const push = async (tag: string) => {
      await sh(
        `${BUILD_IMAGE} ${tag} && oras cp --from-oci-layout image:${tag} ${registry.repository}:${tag}`,
      );
      return `${registry.repository}@${(await sh(`oras resolve --oci-layout image:${tag}`)).trim()}`;
    };
    await sh(`IMAGE=${await push('v1')}`);
    // The letters can also occur inside random base64.
    expect(await guide.follow()).not.toMatch(/(?<![\w+/])TUF(?![\w+/])|deprecated/);
    expect(guide.left()).toEqual([]);
    await sh(`lastmile-agent exec --as billing -- ${SIGN_BLOB} --bundle new.json`);
    expect(JSON.parse(read('new.json')).verificationMaterial).not.toHaveProperty('tlogEntries');
    expect(await guide.paste('cosign verify "', { $IMAGE: await push('v2') })).toEqual({
      code: 10,
      printed: expect.stringContaining('no signatures found'),
    });
    expect(await guide.paste('cosign verify "', { 'cosign.pub': 'v2.pub' })).toEqual({
      code: 1,
      printed: expect.stringContaining('failed to verify signature'),
    });
    await expectRefusals(guide, 'empty-root.json &&', 'app.txt app.sigstore.json', [
      'echo forged >> app.txt',
      'echo {} > app.sigstore.json',
      'cp new.json app.sigstore.json',
    ]);
    const v2 = read('v2.pub');
    const verifies = (bundle: string, pem: string) =>
      verify(
        'sha256',
        Buffer.from(read('app.txt')),
        pem,
        Buffer.from(JSON.parse(read(bundle)).messageSignature.signature, 'base64'),
      );
    expect([
      verifies('app.sigstore.json', read('v1.pub')),
      verifies('new.json', v2),
      verifies('new.json', read('v1.pub')),
    ]).toEqual([true, true, false]);
    const denied = await guide.run(`lastmile-agent exec --as payments -- ${SIGN_BLOB} --bundle denied.json`);
    expect(denied).toMatchObject({ code: 1, printed: expect.stringContaining('POLICY_DENIED') });
  });

  it('cosign signs and verifies with an RSA key', async () => {
    const { guide, sh, cwd } = open('cosign');
    writeFileSync(join(cwd, 'app.txt'), 'app');
    await sh('lastmile keys create billing/rsa --purpose sign --algorithm RS256');
    expect(await guide.paste('signing-config create')).toMatchObject({ code: 0 });
    const exec = 'lastmile-agent exec --as billing --alias release=billing/rsa --';
    await sh(`${exec} ${SIGN_BLOB} --bundle b.json`);
    const checks = '--bundle b.json --trusted-root empty-root.json --insecure-ignore-tlog';
    expect(await sh(`${exec} cosign verify-blob app.txt --key hashivault://release ${checks}`)).toContain(
      'Verified OK',
    );
  });

  it('the sops guide runs as written, and `lastmile decrypt` unwraps the sops data key', async () => {
    const { guide, sh, read, cwd } = open('sops');
    // The migration journey follows this section.
    await guide.without('Move from Vault').follow();
    expect(guide.left()).toEqual([]);
    expect(read('secrets.yaml')).not.toContain('horse');
    // Without the agent, sops would send data keys to whichever program has taken a port that the file names.
    expect(read('secrets.yaml').match(/(?<=vault_address: ).*/g)).toEqual(['https://lastmile.invalid']);
    writeFileSync(join(cwd, 'key.bin'), signatureIn(read('secrets.yaml')));
    await sh('lastmile decrypt payments/data key.bin --out key --as payments');
    expect(readFileSync(join(cwd, 'key'))).toHaveLength(32);
    const denied = await guide.run('lastmile-agent exec --as billing -- sops decrypt secrets.yaml');
    expect(denied.printed).toContain('POLICY_DENIED');
  });

  it('the Vault CLI guide runs as written, and old signatures and HMACs still verify after a key rotation', async () => {
    const { guide, sh } = open('vault-clients');
    const latest = async () =>
      Number(await sh('vault read -field=latest_version transit/keys/payments/data'));
    const before = await latest();
    await guide.only('Vault CLI').next('Vault CLI');
    await guide.next('Vault CLI');
    expect(await guide.paste('transit/verify')).toMatchObject({ code: 0 });
    for (const forged of [
      { '"$INPUT" signature': 'b3RoZXI= signature' },
      { '"$INPUT" hmac': 'b3RoZXI= hmac' },
      { $SIGNATURE: '' },
    ]) {
      expect(await guide.paste('transit/verify', forged)).toEqual({
        code: 1,
        printed: expect.stringContaining('FAILED'),
      });
    }
    await guide.next('Rotate');
    await expect.poll(latest, { interval: 500 }).toBe(before + 1);
    await guide.next('Rotate');
    expect(guide.left()).toEqual([]);
    expect(await sh('echo "$OLD $NEW"')).toMatch(new RegExp(`^vault:v${before}:\\S+ vault:v${before + 1}:`));
    for (const [key, proof] of [
      ['jwt', 'signature="$SIGNATURE"'],
      ['webhook', 'hmac="$HMAC"'],
    ]) {
      await sh(`lastmile keys prepare payments/${key} --reason test`);
      await sh(`lastmile keys activate payments/${key}@2 --reason test`);
      const check = `vault write -field=valid transit/verify/payments/${key} ${proof}`;
      expect([await sh(`${check} input="$INPUT"`), await sh(`${check} input=b3RoZXI=`)]).toEqual([
        'true',
        'false',
      ]);
    }
  });

  it("signs with Vault's default SHA-256 on a P-384 key only if the policy sets `anyDigest` for that key", async () => {
    const { guide, sh } = open('transit');
    await sh('lastmile keys create billing/p384 --purpose sign --algorithm ES384');
    const sign = 'lastmile-agent exec --as billing -- vault write transit/sign/billing/p384 input=aGk=';
    expect((await guide.run(sign)).printed).toMatch(/Code: 400.*anyDigest/s);
    await sh(
      `echo 'keys: [{ id: p384, keys: [billing/p384], anyDigest: true }]' >> "$LASTMILE_INSTANCE/policy.yaml"`,
    );
    await sh('lastmile policy reload');
    const pem = await sh('lastmile public-key billing/p384 --as billing');
    expect(verify('sha256', Buffer.from('hi'), pem, signatureIn(await sh(sign)))).toBe(true);
  });

  it('a data key decrypts only with its associated data', async () => {
    const { guide, sh } = open('vault-clients');
    const { data } = JSON.parse(
      await sh(
        'vault write -format=json transit/datakey/plaintext/payments/data bits=512 associated_data=YQ==',
      ),
    );
    expect(Buffer.from(data.plaintext, 'base64')).toHaveLength(64);
    const decrypt = `vault write -field=plaintext transit/decrypt/payments/data ciphertext=${data.ciphertext}`;
    expect(await sh(`${decrypt} associated_data=YQ==`)).toBe(data.plaintext);
    expect((await guide.run(decrypt)).printed).toMatch(/Code: 400.*CIPHERTEXT_REJECTED/s);
  });

  it.each([
    ['PS384', 'sha384', 'rsa-2048', { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 48 }],
    ['ES512', 'sha512', 'ecdsa-p521', {}],
    ['Ed25519', null, 'ed25519', {}],
  ])('OpenSSL verifies %s with the keys that Transit lists', async (algorithm, hash, type, options) => {
    const { sh } = open('transit');
    const key = `billing/${algorithm.toLowerCase()}`;
    await sh(`lastmile keys create ${key} --purpose sign --algorithm ${algorithm}`);
    const calls = `vault read -format=json transit/keys/${key} > key.json; vault write transit/sign/${key}/sha2-${hash?.slice(3) ?? 256} input=aGk=`;
    const signature = signatureIn(await sh(`lastmile-agent exec --as billing -- sh -ec '${calls}'`));
    const { data } = JSON.parse(await sh('cat key.json'));
    const { public_key: pem, jwks } = data.keys[1];
    const keys = pem
      ? [createPublicKey(pem)]
      : jwks.map((jwk: object) => createPublicKey({ key: jwk, format: 'jwk' }));
    expect(data.type).toBe(type);
    expect(
      keys.map((key: never) => verify(hash, Buffer.from('hi'), { key, ...options }, signature)),
    ).toContain(true);
  });
});
