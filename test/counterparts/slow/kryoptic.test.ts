import { constants, createPublicKey, verify } from 'node:crypto';
import { appendFile, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { importJWK, type JWK, jwtVerify } from 'jose';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { ALGORITHMS } from '../../../hsm-adapters/algorithms.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  allowPayments,
  operator,
  PAYMENTS,
  refusal,
  status,
  tokenOf,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { expectBrokerAgrees, runDoctor } from '../../fakes/modules/doctor-verdict.ts';
import { CARGO, counterpart, GCC, type Need } from '../support.ts';
import { type KryopticToken, kryopticModule, kryopticToken } from './kryoptic.ts';

const MESSAGE = Buffer.from('signed by a module of another maker');
const TOOL: Need = { what: 'pkcs11-tool', from: 'bash deploy/bootstrap.sh --all' };
const PERL: Need = { what: 'perl', from: 'Debian: apt-get install perl make' };
const CLANG: Need = { what: '/usr/lib/llvm-*/lib/libclang.so', from: 'Debian: apt-get install libclang-dev' };

counterpart(
  'a broker that uses the PKCS#11 3.2 module kryoptic with the generic HSM profile',
  [CARGO, GCC, PERL, CLANG, TOOL],
  () => {
    let token: KryopticToken;
    let examined: KryopticToken;
    let instance: RunningInstance;
    let admin: ControlClient;
    let client: LastmileClient;
    beforeAll(async () => {
      const library = await kryopticModule();
      examined = await kryopticToken(library, roleUsers().worker(0));
      // This token is the third, after the two SoftHSM tokens.
      token = await kryopticToken(library, roleUsers().worker(2));
      instance = await startInstance({
        prepare: async (directory) => {
          const file = join(directory, 'lastmile.yaml');
          const { module, label, pin, environment } = token;
          const entry = {
            name: 'pq',
            module,
            profile: 'generic',
            label,
            pin: { file: pin },
            sessions: 3,
            environment,
          };
          const added = JSON.stringify({ ...entry, directory: token.directory });
          const text = await readFile(file, 'utf8');
          await writeFile(file, text.replace(/^isolation:$/m, `  - ${added}\nisolation:`));
          await allowPayments(directory, 'payments-tries-modules', 'tried/*');
          await appendFile(
            join(directory, 'policy.yaml'),
            `  - { id: mints, workloads: ["${PAYMENTS}"], keys: ["minted/*"], operations: [sign-jwt] }\n`,
          );
        },
      });
      admin = await operator(instance);
      client = await workload(instance, 'payments');
    });
    afterAll(async () => {
      client?.close();
      admin?.close();
      await instance?.stop();
      for (const made of [token, examined])
        if (made !== undefined) await rm(made.directory, { recursive: true });
    });

    const make = (
      key: string,
      purpose: string,
      algorithms: readonly string[],
      tokens: readonly string[] = ['pq'],
    ) =>
      admin.admin(
        'CreateKey',
        { key, purpose, algorithms: [...algorithms], tokens: [...tokens] },
        { deadlineMs: 60_000 },
      );

    test('a Kryoptic software token becomes ready in a broker that also has two SoftHSM tokens', async () => {
      expect(tokenOf(await status(admin), 'pq')).toMatchObject({ state: 'ready' });
    });

    test.each([
      ['ES256', 'sha256'],
      ['ES384', 'sha384'],
      ['ES512', 'sha512'],
      ['Ed25519', null],
      ['ML-DSA-44', null],
      ['ML-DSA-65', null],
      ['ML-DSA-87', null],
      ['RS256', 'sha256'],
      ['PS256', 'sha256'],
    ] as const)('generates a key for %s whose signature OpenSSL verifies', async (algorithm, hash) => {
      const key = `tried/${algorithm.toLowerCase()}`;
      await make(key, 'sign', [algorithm]);
      const { signature } = await client.sign({ key, algorithm, message: MESSAGE });
      const { pem } = await client.getPublicKey({ key });
      const pss = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_DIGEST };
      const publicKey = createPublicKey(pem);
      const options = algorithm === 'PS256' ? pss : { dsaEncoding: 'ieee-p1363' as const };
      expect(verify(hash, MESSAGE, { key: publicKey, ...options }, signature)).toBe(true);
      expect((await client.verify({ key, algorithm, message: MESSAGE, signature })).valid).toBe(true);
    });

    test('encrypts and decrypts with A256GCM, and computes HS256 MACs', async () => {
      await make('tried/data', 'encrypt', ['A256GCM']);
      const { ciphertext } = await client.encrypt({ key: 'tried/data', plaintext: MESSAGE });
      expect(Buffer.from((await client.decrypt({ key: 'tried/data', ciphertext })).plaintext)).toEqual(
        MESSAGE,
      );
      ciphertext[ciphertext.length - 1] = (ciphertext.at(-1) ?? 0) ^ 1;
      const rejected = await refusal(client.decrypt({ key: 'tried/data', ciphertext }));
      expect(rejected.reason).toBe('CIPHERTEXT_REJECTED');
      await make('tried/mac', 'mac', ['HS256']);
      const { mac } = await client.mac({ key: 'tried/mac', message: MESSAGE });
      expect((await client.verifyMac({ key: 'tried/mac', message: MESSAGE, mac })).valid).toBe(true);
      expect(tokenOf(await status(admin), 'pq')).toMatchObject({ state: 'ready' });
    });

    test('shares a replicated key with SoftHSM, and either token signs', async () => {
      const { versions } = await make('tried/both', 'sign', ['ES256'], ['a', 'pq']);
      expect(versions[0]).toMatchObject({
        provenance: 'replicated',
        tokens: ['a', 'pq'],
        provenOn: ['a', 'pq'],
      });
      const publicKey = {
        key: createPublicKey(versions[0]?.publicKeyPem ?? ''),
        dsaEncoding: 'ieee-p1363',
      } as const;
      const used = async (): Promise<void> => {
        const { signature } = await client.sign({ key: 'tried/both', algorithm: 'ES256', message: MESSAGE });
        expect(verify('sha256', MESSAGE, publicKey, signature)).toBe(true);
      };
      for (const away of ['pq', 'a']) {
        const stranded = tokenOf(await status(admin), away).soleKeys.length;
        await admin.admin('DrainToken', { token: away, reason: 'so that the other one signs', stranded });
        await used();
        await admin.admin('UndrainToken', { token: away, reason: 'it has signed' });
      }
    });

    test('passes doctor’s test of every algorithm, and a broker agrees', async () => {
      const options = { ...examined, pinFile: examined.pin, sessions: 4, measureMs: 200 };
      const report = await runDoctor(options);
      expect(report).toMatchObject({ profile: { name: 'generic', chosen: 'nothing recognised' } });
      expect(report.examined).toMatchObject({ login: 'accepted', end: 'done', sessions: { opened: 4 } });
      expect(
        report.examined?.algorithms.filter(({ algorithm, works }) => !works && algorithm !== 'ES256K'),
      ).toEqual([]);
      expect(report.examined?.algorithms.map(({ algorithm }) => algorithm)).toEqual([...ALGORITHMS]);
      for (const load of report.examined?.loads ?? []) expect(load).toMatchObject({ wrong: 0, failed: 0 });
      await expectBrokerAgrees(report, options);
    });

    test('signs JWTs with ML-DSA-65, which jose verifies with the published key', async () => {
      const key = 'minted/ml-dsa-65';
      await make(key, 'sign', ['ML-DSA-65']);
      const { jwt } = await client.signJwt({ key, claims: { sub: 'alice' }, lifetimeSeconds: 60 });
      const { jwk, kid } = await client.getPublicKey({ key });
      expect(jwk).toMatchObject({ kty: 'AKP', alg: 'ML-DSA-65' });
      const { payload, protectedHeader } = await jwtVerify(jwt, await importJWK(jwk as JWK));
      expect(payload.sub).toBe('alice');
      expect(protectedHeader).toMatchObject({ alg: 'ML-DSA-65', kid });
    });

    test('rotates a SoftHSM key to ML-DSA-65, and still serves ES256 with the old version', async () => {
      const [key, reason] = ['tried/over', 'post-quantum'];
      await make(key, 'sign', ['ES256'], ['a', 'b']);
      const asked = { key, tokens: ['pq'], reason, algorithm: 'ML-DSA-65', verifiersChecked: 'by this test' };
      await admin.admin('PrepareKeyVersion', asked);
      await admin.admin('RotateKey', { key, reason, overlapSeconds: 0, keepSeconds: 0 });
      for (const [algorithm, version] of [
        ['ES256', 1],
        ['ML-DSA-65', 2],
      ] as const)
        expect(await client.sign({ key, algorithm, message: MESSAGE })).toMatchObject({ version });
    });

    test('rejects ML-DSA on a token that lacks it, naming the algorithm and token', async () => {
      expect(await refusal(make('tried/none', 'sign', ['ML-DSA-65'], ['a']))).toMatchObject({
        reason: 'OPERATION_UNSUPPORTED',
        message: expect.stringContaining('ML-DSA-65: token a (SoftHSM'),
      });
    });
  },
);
