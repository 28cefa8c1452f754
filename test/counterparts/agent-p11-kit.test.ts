import { constants, createHash, randomBytes, verify } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { startAgent } from '../fakes/agent/agent.ts';
import { type RunningInstance, runLastmile, startInstance } from '../fakes/instance/instance.ts';
import { allowPayments, issueSvid, operator, workload } from '../fakes/instance/instance-clients.ts';
import { createTestPki } from '../fakes/pki.ts';
import { condaBin, MICROMAMBA } from './conda.ts';
import { counterpart, run } from './support.ts';

const DEBIAN = '/usr/lib/x86_64-linux-gnu/pkcs11/p11-kit-client.so';
const NEEDS = [
  { what: DEBIAN, from: 'Debian: apt-get install p11-kit-modules' },
  { what: 'pkcs11-tool', from: 'Debian: apt-get install opensc' },
  MICROMAMBA,
];
const POOL_RULE = `  - { id: pool, workloads: ["spiffe://example.org/ns/payments/sa/*"], keys: ["pool/*"], operations: [claim-key, sign] }\n`;
const idOf = (key: string) => ['--id', createHash('sha256').update(key).digest('hex').slice(0, 40)];

counterpart("using lastmile-agent through p11-kit's PKCS#11 client module", NEEDS, () => {
  let instance: RunningInstance;
  let agent: Awaited<ReturnType<typeof startAgent>>;
  const modules: Record<string, string> = { '0.24': DEBIAN };
  const message = randomBytes(1_500_000);
  const file = (name: string) => join(instance.directory, name);
  const agentOf = (name: string, ...more: string[]) =>
    startAgent(['pkcs11', '--instance', instance.directory, '--as', name, ...more]);
  const tool = (module: string, args: string[], env = agent.env) =>
    run('pkcs11-tool', ['--module', module, ...args], { env, cwd: instance.directory });
  const publicKey = async (key: string, version = 1) => {
    await using client = await workload(instance, 'payments');
    return (await client.getPublicKey({ key, version })).pem;
  };

  beforeAll(async () => {
    modules['0.26'] = join(await condaBin('p11-kit=0.26'), '../lib/pkcs11/p11-kit-client.so');
    instance = await startInstance({
      async prepare(directory) {
        await allowPayments(directory, 'p11', 'p11/*');
        const policy = join(directory, 'policy.yaml');
        writeFileSync(policy, readFileSync(policy, 'utf8').replace(/^rules:\n/m, `$&${POOL_RULE}`));
      },
    });
    await using admin = await operator(instance);
    for (const [key, ...algorithms] of [
      ['p11/ec', 'ES256'],
      ['p11/wallet', 'ES256K'],
      ['p11/rotated', 'ES256'],
      ['p11/rsa', 'RS256', 'PS256'],
    ])
      await admin.admin('CreateKey', { key, purpose: 'sign', algorithms }, { deadlineMs: 60_000 });
    writeFileSync(file('message'), message);
    writeFileSync(file('digest'), createHash('sha256').update(message).digest());
    agent = await agentOf('payments');
  });
  afterAll(async () => {
    await agent?.stop();
    await instance?.stop();
  });

  const PSS = ['--hash-algorithm', 'SHA256', '--mgf', 'MGF1-SHA256', '--salt-len', '32'];
  const CASES = [
    ...['0.24', '0.26'].flatMap((release) => [
      [release, 'ECDSA', 'p11/ec', 'digest'],
      [release, 'SHA256-RSA-PKCS', 'p11/rsa', 'message'],
      [release, 'RSA-PKCS-PSS', 'p11/rsa', 'digest'],
    ]),
    ['0.24', 'ECDSA', 'p11/wallet', 'digest'],
    ['0.26', 'ECDSA-SHA256', 'p11/ec', 'message'],
    ['0.26', 'SHA256-RSA-PKCS-PSS', 'p11/rsa', 'message'],
  ] as [string, string, string, string][];

  test.each(CASES)(
    'pkcs11-tool signs and verifies through p11-kit %s with the mechanism %s',
    async (release, mechanism, key, input) => {
      const isPss = mechanism.endsWith('PSS');
      const args = [
        '-m',
        mechanism,
        ...idOf(key),
        '-i',
        input,
        ...(isPss ? PSS.slice(input === 'digest' ? 0 : 2) : []),
      ];
      expect(
        await tool(modules[release]!, ['--sign', ...args, '-o', 'signature']),
        agent.log(),
      ).toMatchObject({
        code: 0,
      });
      const padding = isPss ? { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 } : {};
      const verifier = { key: await publicKey(key), dsaEncoding: 'ieee-p1363' as const, ...padding };
      expect(verify('sha256', message, verifier, readFileSync(file('signature')))).toBe(true);
      const { stdout } = await tool(modules[release]!, [
        '--verify',
        ...args,
        '--signature-file',
        'signature',
      ]);
      expect(stdout).toContain('Signature is valid');
    },
  );

  test.each(['0.24', '0.26'])(
    'pkcs11-tool lists objects, hashes a file and generates random bytes through p11-kit %s',
    async (release) => {
      const { stdout, stderr } = await tool(modules[release]!, [
        '--login',
        '--pin',
        'any',
        '-I',
        '-L',
        '-M',
        '-O',
      ]);
      expect(stdout).toMatch(/token label +: lastmile\n[\s\S]*Private Key Object; RSA *\n +label: +p11\/rsa/);
      expect(stderr).not.toMatch(/warning|error/);
      await tool(modules[release]!, ['--hash', '-m', 'SHA256', '-i', 'message', '-o', `hash-${release}`]);
      expect(readFileSync(file(`hash-${release}`))).toEqual(readFileSync(file('digest')));
      await tool(modules[release]!, ['--generate-random', '2000', '-o', `random-${release}`]);
      expect(readFileSync(file(`random-${release}`))).toHaveLength(2000);
    },
  );

  test.each(['0.24', '0.26'])(
    'pkcs11-tool generates, uses and destroys a pool key through p11-kit %s',
    async (release) => {
      const fill = ['keys', 'pool', 'fill', 'pool', '--algorithm', 'ES256', '--size', '1'];
      await runLastmile([...fill, '--instance', instance.directory]);
      const pooled = await agentOf('payments', '--key-pool', 'pool');
      onTestFinished(async () => void (await pooled.stop()));
      const use = (...args: string[]) => tool(modules[release]!, [...args, '--id', '0a0b'], pooled.env);
      const generate = ['--keypairgen', '--key-type', 'EC:prime256v1', '--label', 'zone'];
      expect((await use(...generate, '--usage-derive')).stderr).toContain('CKR_TEMPLATE_INCONSISTENT');
      expect((await use(...generate, '--extractable')).stderr).toContain('CKR_TEMPLATE_INCONSISTENT');
      expect(await use(...generate), pooled.log()).toMatchObject({ code: 0 });
      expect((await use(...generate)).stderr).toContain('CKR_DEVICE_MEMORY');
      const sign = ['--sign', '-m', 'ECDSA', '-i', 'digest', '-o', 'pooled'];
      expect(await use(...sign), pooled.log()).toMatchObject({ code: 0 });
      const key = await publicKey(/claimed (\S+)/.exec(pooled.log())![1]!);
      expect(
        verify('sha256', message, { key, dsaEncoding: 'ieee-p1363' }, readFileSync(file('pooled'))),
      ).toBe(true);
      expect(await use('--delete-object', '--type', 'privkey')).toMatchObject({ code: 0 });
      expect((await use(...sign)).stderr).toContain('Private key not found');
    },
  );

  test('the PKCS#11 token shows no objects to a workload that no policy rule allows', async () => {
    await issueSvid(instance, 'other', { spiffeId: 'spiffe://example.org/ns/other/sa/other' });
    const other = await agentOf(
      'payments',
      '--certificate',
      file('pki/other.crt'),
      '--private-key',
      file('pki/other.key'),
    );
    onTestFinished(async () => void (await other.stop()));
    expect(await tool(DEBIAN, ['-O'], other.env)).toMatchObject({ code: 0, stdout: '' });
  });

  test('keeps signing with the key version that has a certificate after a newer version is activated', async () => {
    const key = 'p11/rotated';
    const pem = await publicKey(key);
    const ca = await createTestPki({ trustDomain: 'example.org' });
    const spki = new Uint8Array(Buffer.from(pem.replace(/-----.*-----/g, ''), 'base64'));
    mkdirSync(file('certificates'));
    writeFileSync(
      file('certificates/1.pem'),
      (await ca.issue({ publicKey: spki, spiffeId: 'spiffe://example.org/a' })).certificatePem,
    );
    for (const args of [
      ['prepare', key],
      ['activate', `${key}@2`],
    ])
      await runLastmile(['keys', ...args, '--reason', 'test', '--instance', instance.directory]);
    const pinned = await agentOf('payments', '--certificates', file('certificates'));
    onTestFinished(async () => void (await pinned.stop()));
    await tool(DEBIAN, ['--sign', '-m', 'ECDSA', ...idOf(key), '-i', 'digest', '-o', 'pinned'], pinned.env);
    expect(
      verify('sha256', message, { key: pem, dsaEncoding: 'ieee-p1363' }, readFileSync(file('pinned'))),
    ).toBe(true);
    expect(pinned.log()).toContain('stays at version 1');
  });
});
