/** Runs the Python library's manual page, its example program and its unit tests. */

import { createPublicKey, verify } from 'node:crypto';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { CLIENT_REASONS } from '../../broker/client/transport/errors.ts';
import { REASONS } from '../../broker/proto/reasons.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { FakeWorkloadApi } from '../fakes/identity/workload-api.ts';
import { type RunningInstance, runLastmile, startInstance } from '../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../fakes/instance/instance-clients.ts';
import { startPublishingInstance } from '../fakes/instance/publishing-instance.ts';
import { startTestContainer } from '../fakes/instance/test-container.ts';
import { startPythonVerifier } from '../fakes/key-use/python-verifier.ts';
import { installLibrary, LIBRARY, PAGE } from '../journeys/clients/python/install.ts';
import { productionProfileTests } from './production-profile.ts';
import { built, counterpart, must, PYTHON, put, ROOT, run } from './support.ts';

const NO_DEPRECATED_CALLS = { PYTHONWARNINGS: 'error::DeprecationWarning:__main__' };

counterpart('the Python library', [PYTHON], () => {
  let instance: RunningInstance;
  let cwd: string;
  let env: Record<string, string>;
  beforeAll(async () => {
    env = { PYTHONPATH: await installLibrary('python-library', 'pyjwt gevent') };
    instance = await startInstance({
      prepare: async (directory) => {
        const policy = join(directory, 'policy.yaml');
        const keys = '[payments/statements, payments/eddsa, payments/rs256]';
        await put(policy, readFileSync(policy, 'utf8').replace('[payments/statements]', keys));
      },
    });
    cwd = dirname(instance.directory);
    symlinkSync(instance.directory, join(cwd, '.lastmile'));
  });
  afterAll(async () => {
    await instance?.stop();
  });

  /** A loaded machine may need more than the default timeout. */
  const fill = { 'connect("payments"': 'connect("payments", timeout=25' };

  function example(directory: string, ...args: string[]) {
    const program = join(ROOT, 'deploy/examples/python/sign.py');
    return run('python3', [program, '--deadline', '25', '--instance', directory, ...args], {
      input: 'message',
      env,
    });
  }

  test("the manual's programs run, also after a rotation", async () => {
    const guide = new Guide(PAGE, { cwd, env, fill })
      .without('Install')
      .without('Kubernetes and SPIRE')
      .without('Unit tests')
      .without('Test with');
    for (const file of [
      'app.py',
      'fields.py',
      'tokens.py',
      'other.py',
      'service.py',
      'keyset.py',
      'rewrap.py',
    ]) {
      writeFileSync(join(cwd, file), guide.take());
      await guide.follow();
    }
    expect(guide.left()).toEqual([]);
    const script = [
      'import lastmile',
      'from tink.proto.tink_pb2 import EncryptedKeyset',
      'stored = EncryptedKeyset.FromString(open("orders.keyset", "rb").read()).encrypted_keyset',
      'client = lastmile.connect("payments", timeout=25)',
      'print(client.decrypt("payments/data", stored, associated_data=b"orders").version)',
    ];
    // This program also exits without closing its client.
    expect(await run('python3', ['-c', script.join('\n')], { cwd, env })).toEqual({
      code: 0,
      stdout: '2\n',
      stderr: '',
    });
  });

  test("the manual's SPIRE program signs with an SVID from the Workload API", async () => {
    const read = (file: string) => readFileSync(join(instance.directory, file), 'utf8');
    const agent = await FakeWorkloadApi.start({
      svids: [{ spiffeId: PAYMENTS, certificate: read('pki/payments.crt'), key: read('pki/payments.key') }],
      x509Bundles: { [new URL(PAYMENTS).host]: read('pki/ca.crt') },
    });
    onTestFinished(() => agent.stop());
    const { target, brokerId } = JSON.parse(read('client/payments.json'));
    await put(
      join(cwd, 'spire/client/payments.json'),
      JSON.stringify({ target, brokerId, workloadApi: true }),
    );
    const program = new Guide(PAGE, { cwd, fill }).take('Kubernetes and SPIRE');
    const variables = { ...env, LASTMILE_INSTANCE: 'spire', SPIFFE_ENDPOINT_SOCKET: agent.address };
    expect(await must('python3', ['-c', program], { cwd, env: variables })).toBe('version 1\n');
  });

  test.each([
    ['Ed25519', 'EdDSA'],
    ['RS256', 'RS256'],
  ])("the manual's PyJWT program also verifies the tokens of a key with %s", async (algorithm, name) => {
    const key = `payments/${name.toLowerCase()}`;
    const guide = new Guide(PAGE, {
      cwd,
      env: { ...env, ...NO_DEPRECATED_CALLS },
      fill: { ...fill, 'payments/statements': key, ES256: name },
    });
    const created = await guide.run(`lastmile keys create ${key} --purpose sign --algorithm ${algorithm}`);
    expect(created).toMatchObject({ code: 0 });
    writeFileSync(join(cwd, 'tokens.py'), guide.take('Sign and verify JWTs'));
    await guide.follow('Sign and verify JWTs');
  });

  test("the manual's verifier of published keys also works with a current PyJWT", async () => {
    const publisher = await startPublishingInstance();
    onTestFinished(() => publisher.stop());
    await using client = await workload(publisher, 'payments');
    const claims = { iss: `${publisher.origin}/payments`, aud: 'bank', sub: 'order-4711' };
    const { jwt } = await client.signJwt({ key: 'minted/es256', claims, lifetimeSeconds: 300 });
    const current = { PATH: process.env['PATH'], ...env, ...NO_DEPRECATED_CALLS };
    await using verifier = startPythonVerifier(publisher, 'bank', current);
    expect(await verifier.verify(jwt)).toMatchObject(claims);
  });

  test("the manual's tests pass against the test container", async () => {
    await using container = await startTestContainer();
    const guide = new Guide(PAGE, { cwd, env, fill: { 'http://127.0.0.1:7440': container.url } });
    writeFileSync(join(cwd, 'test_receipts.py'), guide.take('Test with'));
    await guide.follow('Test with');
  });

  test("the manual's unit tests pass without a broker", async () => {
    const guide = new Guide(PAGE, { cwd, env });
    writeFileSync(join(cwd, 'test_service.py'), guide.take('Unit tests'));
    expect(await guide.follow('Unit tests')).toContain('Ran 2 tests');
  });

  test('it has a constant for each reason', async () => {
    const script = [
      'import json, lastmile',
      'print(json.dumps({name: value for name, value in vars(lastmile.Reason).items() if name.isupper()}))',
    ];
    expect(JSON.parse(await must('python3', ['-c', script.join('\n')], { env }))).toEqual(
      Object.fromEntries([...REASONS, ...CLIENT_REASONS].map((reason) => [reason, reason])),
    );
  });

  test('it works with the oldest protobuf that it allows', async () => {
    const project = join(ROOT, LIBRARY, 'pyproject.toml');
    const oldest = [
      ...readFileSync(project, 'utf8').matchAll(/"(protobuf|googleapis-common-protos)>=([\d.]+)/g),
    ];
    const packages = await built('python-protobuf', [project], async (place) => {
      const pins = oldest.map(([, name, version]) => `${name}==${version}`);
      await must('python3', ['-m', 'pip', 'install', '--no-compile', '--target', place, ...pins]);
    });
    const script =
      'import google.protobuf, unittest; print(google.protobuf.__version__); unittest.main("test_client")';
    const printed = await must('python3', ['-B', '-c', script], {
      cwd: join(ROOT, LIBRARY, 'tests'),
      env: { PYTHONPATH: [packages, env['PYTHONPATH']].join(delimiter) },
    });
    expect(printed).toMatch(/^5\./);
  });

  test('the example prints a signature that verifies outside Lastmile, or the refusal', async () => {
    const as = ['--instance', instance.directory, '--as', 'payments'];
    const key = createPublicKey(await runLastmile(['public-key', ...as, 'payments/jwt']));
    const signed = await example(instance.directory, '--der');
    expect(signed).toMatchObject({ code: 0, stderr: expect.stringMatching(/^version 1, entry \d+ of /) });
    expect(verify('sha256', Buffer.from('message'), key, Buffer.from(signed.stdout.trim(), 'hex'))).toBe(
      true,
    );
    expect(await example(instance.directory, '--key', 'billing/invoices')).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^refused: POLICY_DENIED: .*\(performed: no\)\n$/),
    });
  });

  productionProfileTests((directory) => example(directory));

  test('its unit tests pass', async () => {
    const ran = await run('python3', ['-B', '-m', 'unittest', 'discover', join(ROOT, LIBRARY, 'tests')], {
      env,
    });
    expect(ran).toMatchObject({ code: 0, stderr: expect.stringMatching(/^Ran [1-9]\d* tests/m) });
  });
});
