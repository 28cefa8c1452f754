import { spawn } from 'node:child_process';
import { verify } from 'node:crypto';
import { appendFile, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { CLIENT_REASONS } from '../../broker/client/transport/errors.ts';
import { REASONS } from '../../broker/proto/reasons.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { allowPayments, workload } from '../fakes/instance/instance-clients.ts';
import { startTestContainer } from '../fakes/instance/test-container.ts';
import { releasedClient } from '../journeys/clients/released.ts';
import { GO_LIBRARY, goExample } from './go-program.ts';
import { counterpart, GO, HERE, must, put, ROOT, run } from './support.ts';

/** With an empty build cache, a test compiles gRPC. */
const BUILD_MS = 900_000;
/** It pins Tink, go-spiffe and golang-jwt. */
const DRIVER_MODULE = join(ROOT, 'test/journeys/clients/go/go.mod');
const EMPTY_MODULE = 'module service.example/service\ngo 1.26\n';
const JWT_RULE = `
  - id: go-jwts
    workloads: [spiffe://example.org/ns/payments/sa/api]
    keys: ["go-jwts/*"]
    operations: [sign-jwt]
`;

async function prepare(directory: string): Promise<void> {
  await allowPayments(directory, 'go', 'go/*');
  await appendFile(join(directory, 'policy.yaml'), JWT_RULE);
}

test('the Go library has a constant for each reason', async () => {
  const source = await readFile(join(GO_LIBRARY, 'reasons.go'), 'utf8');
  const constants = [...source.matchAll(/\tReason(\w+) += "(\w+)"/g)];
  expect(Object.fromEntries(constants.map(([, name, value]) => [value, name.toUpperCase()]))).toEqual(
    Object.fromEntries([...REASONS, ...CLIENT_REASONS].map((reason) => [reason, reason.replaceAll('_', '')])),
  );
});

counterpart('the Go library', [GO], () => {
  let instance: RunningInstance;
  let scratch: string;
  let guide: Guide;
  let env: Record<string, string>;
  let installCommands: string;
  let signerProgram: string;

  /** Makes a module with this source file, and installs the library as the page says. */
  async function service(
    name: string,
    source: string,
    module = EMPTY_MODULE,
    file = 'main.go',
  ): Promise<string> {
    const cwd = join(scratch, name);
    await put(join(cwd, 'go.mod'), module);
    await put(join(cwd, file), source);
    await must('bash', ['-ec', installCommands], { cwd });
    return cwd;
  }

  async function build(cwd: string): Promise<string> {
    await must('go', ['build', '-trimpath', '-buildvcs=false', '-o', 'service', '.'], { cwd });
    return join(cwd, 'service');
  }

  beforeAll(async () => {
    scratch = await mkdtemp(join(tmpdir(), 'lastmile-go-library-'));
    instance = await startInstance({ prepare });
    env = { LASTMILE_INSTANCE: instance.directory };
    guide = new Guide('docs/integrations/go-library.md', { cwd: instance.directory, env });
    installCommands = guide.take('Install', { '/path/to/release': await releasedClient('go') });
    const source = await readFile(join(HERE, 'library-signer/main.go'), 'utf8');
    signerProgram = await build(await service('signer', source));
  }, BUILD_MS);
  afterAll(async () => {
    await instance?.stop();
    await rm(scratch, { recursive: true });
  });

  async function keys(command: string): Promise<void> {
    const { code, printed } = await guide.run(`lastmile keys ${command} --timeout 60`);
    expect(code, printed).toBe(0);
  }

  async function verifies(signature: string): Promise<boolean> {
    await using payments = await workload(instance, 'payments');
    const { pem } = await payments.getPublicKey({ key: 'payments/jwt' });
    const key = { key: pem, dsaEncoding: 'ieee-p1363' } as const;
    return verify('sha256', Buffer.from('order 4711'), key, Buffer.from(signature, 'hex'));
  }

  async function signerOf(key: string, algorithm: string) {
    await keys(`create ${key} --purpose sign --algorithm ${algorithm}`);
    const child = spawn(signerProgram, { env, stdio: ['pipe', 'pipe', 'inherit'] });
    onTestFinished(() => void child.kill());
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    return async (step: string) => {
      child.stdin.write(`${step} ${key}\n`);
      return (await lines.next()).value;
    };
  }

  test('passes its unit tests', { timeout: BUILD_MS }, async () => {
    expect(await must('go', ['test', '-trimpath', './...'], { cwd: GO_LIBRARY })).toMatch(/^ok\s/);
  });

  test("the page's program works, and needs neither Tink nor go-spiffe", { timeout: BUILD_MS }, async () => {
    const endOfMain = '}\n\nfunc check';
    const source = guide.take('Sign and encrypt', {
      [endOfMain]: `${guide.take('Envelopes')}\n${endOfMain}`,
    });
    const cwd = await service('first', source);
    const printed = await must(await build(cwd), [], { env });
    const [, signature] = /^version 1 signed (\w+)\ncard number\nwrapped by version 1\n$/.exec(printed);
    expect(await verifies(signature)).toBe(true);
    expect(await readFile(join(cwd, 'go.mod'), 'utf8')).not.toMatch(/tink|spiffe/);
  });

  test("the example signs, and prints a refusal's reason", { timeout: BUILD_MS }, async () => {
    const example = await goExample();
    const sign = (key: string) => run(example, ['payments', key], { env, input: 'order 4711' });
    expect(await verifies((await sign('payments/jwt')).stdout.trim())).toBe(true);
    expect(await sign('billing/invoices')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('POLICY_DENIED (performed: no)'),
    });
  });

  test("the page's fragments compile", { timeout: BUILD_MS }, async () => {
    const source = `package main
import ("context"; "errors"; "log"; "os"; "time"
  "github.com/spiffe/go-spiffe/v2/workloadapi"
  "lastmile.example/lastmile"; "lastmile.example/lastmile/spiffe"; pb "lastmile.example/lastmile/lastmilev1")
var (ctx context.Context; client *lastmile.Client; request *pb.SignRequest; csr []byte)
func check(error) {}
func main() {
  { ${guide.take('Identity')}; client.Close() }
  { ${guide.take('Identity')}; client.Close() }
  { ${guide.take('Other methods')} }
  { ${guide.take('Errors')} }
}`;
    const cwd = await service('fragments', source, await readFile(DRIVER_MODULE, 'utf8'));
    expect(await run('go', ['vet', '-trimpath', '.'], { cwd })).toMatchObject({ code: 0 });
  });

  test('golang-jwt verifies ECDSA, RSA and Ed25519 tokens with the key set', {
    timeout: BUILD_MS,
  }, async () => {
    const cwd = await service('tokens', guide.take('Verify JWTs'), await readFile(DRIVER_MODULE, 'utf8'));
    const verified = 'verified order-42\n';
    expect(await must('bash', ['-ec', guide.take('Verify JWTs')], { cwd, env })).toBe(verified);
    await keys('create go-jwts/ed --purpose sign --algorithm Ed25519');
    expect(await must(join(cwd, 'tokens'), ['go-jwts/ed', 'EdDSA'], { env })).toBe(verified);
    await keys('create go-jwts/rsa --purpose sign --algorithm RS256 --algorithm PS256');
    expect(await must(join(cwd, 'tokens'), ['go-jwts/rsa', 'PS256'], { env })).toBe(verified);
  });

  test("the page's unit tests pass without a broker", { timeout: BUILD_MS }, async () => {
    const cwd = await service('unit', guide.take('Unit tests'), EMPTY_MODULE, 'shop_test.go');
    const printed = await must('go', ['test', '-trimpath', '-v'], { cwd });
    expect(printed.match(/^--- PASS/gm)).toHaveLength(2);
  });

  test("the page's test passes against the test container", { timeout: BUILD_MS }, async () => {
    const cwd = await service('shop', guide.take('Test with'), EMPTY_MODULE, 'shop_test.go');
    await using container = await startTestContainer();
    const options = { cwd, env: { LASTMILE_TEST_URL: container.url } };
    expect(await must('go', ['test', '-trimpath', '-v'], options)).toContain('--- PASS');
  });

  test('Tink encrypts, and a keyset is rewrapped after a rotation', { timeout: BUILD_MS }, async () => {
    const cwd = await service('tink', guide.take('Tink'), await readFile(DRIVER_MODULE, 'utf8'));
    const follow = (heading: string) => must('bash', ['-ec', guide.take(heading)], { cwd, env });
    await using payments = await workload(instance, 'payments');
    async function unwrapped() {
      const { encryptedKeyset } = JSON.parse(await readFile(join(cwd, 'keyset.json'), 'utf8'));
      return payments.decrypt({ key: 'payments/data', ciphertext: Buffer.from(encryptedKeyset, 'base64') });
    }
    expect(await follow('Tink')).toBe('1048576 bytes\n');
    const { plaintext, version } = await unwrapped();
    expect(version).toBe(1);
    await keys('prepare payments/data --reason test');
    await keys('activate payments/data@2 --reason test');
    expect(await follow('Rewrap')).toBe('1048576 bytes\n');
    expect(await unwrapped()).toMatchObject({ plaintext, version: 2 });
  });

  test.each([
    ['go/p384', 'ES384', 'sha3', 'must be SHA-256'],
    ['go/rsa', 'RS256 --algorithm PS256', 'salt', 'as long as the hash'],
    ['go/ed25519', 'Ed25519 --token a', 'sha3', 'Ed25519ph'],
  ])(
    'a signer issues a certificate and serves TLS with %s (%s), and rejects unsupported options',
    async (key, algorithm, step, error) => {
      const signer = await signerOf(key, algorithm);
      expect(await signer('first')).toBe('signed');
      expect(await signer(step)).toContain(error);
    },
  );

  test("the page's lines serve TLS 1.2 and 1.3 with each kind of key", { timeout: BUILD_MS }, async () => {
    const program = await readFile(join(HERE, 'library-signer/tls/main.go'), 'utf8');
    const lines = guide.take('crypto.Signer', { '"payments/tls"': 'name' });
    const server = await build(await service('tls', program.replace("// The page's lines go here.", lines)));
    const algorithms = [
      'ES256',
      'ES384',
      'ES512',
      'Ed25519',
      'PS256',
      'PS384',
      'PS512',
      'RS256',
      'RS512',
      'RS256-PS384',
    ];
    const names = algorithms.map((algorithm) => `go/tls-${algorithm.toLowerCase()}`);
    for (const [index, algorithm] of algorithms.entries())
      await keys(
        `create ${names[index]} --purpose sign --token a --algorithm ${algorithm.replace('-', ' --algorithm ')}`,
      );
    // TLS 1.3 has no PKCS#1 v1.5 signatures in its handshake.
    const expected = names.map((name) => (/tls-rs\d+$/.test(name) ? `${name} 1.2` : `${name} 1.2 1.3`));
    expect((await must(server, names, { env })).trim().split('\n')).toEqual(expected);
  });

  test('there is no signer for a key that has a key pair on each token', async () => {
    const signer = await signerOf('go/pairs', 'Ed25519 --token a --token b');
    expect(await signer('first')).toContain('create the key with one --token');
  });

  test('a signer keeps its version after a rotation, until that is deactivated', async () => {
    const signer = await signerOf('go/tls', 'ES256');
    expect(await signer('foreign')).toContain('no version of payments/jwt');
    await keys('prepare go/tls --reason test');
    expect(await signer('active')).toBe('signed');
    await keys('activate go/tls@2 --reason test');
    expect(await signer('first')).toBe('signed');
    await using payments = await workload(instance, 'payments');
    const { kid } = await payments.getPublicKey({ key: 'go/tls', version: 1 });
    expect(await signer('describe')).toBe(`1 ${kid} signed`);
    expect(await signer('same')).toBe('signed');
    expect(await signer('active')).toContain('signed with another version');
    await keys('deactivate go/tls@1 --reason test');
    expect(await signer('first')).toContain('KEY_UNUSABLE (performed: no)');
  });
});
