import { spawn } from 'node:child_process';
import { verify } from 'node:crypto';
import { cp, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { startAgent } from '../fakes/agent/agent.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { allowPayments } from '../fakes/instance/instance-clients.ts';
import { built, counterpart, GO, HERE, must, PYTHON, put, ROOT } from './support.ts';

const PAGE = 'docs/integrations/go-and-python.md';

/** Runs the page's `pip install` against a git repository of the working tree's client, and returns the target folder. */
async function installPythonClient(command: string): Promise<string> {
  const folder = 'deploy/examples/python';
  const place = await built('python-transit', [join(ROOT, folder), join(ROOT, PAGE)], async (cwd) => {
    await cp(join(ROOT, folder), join(cwd, folder), { recursive: true });
    const script = [
      'git init -q',
      'git add deploy',
      'git -c user.name=Test -c user.email=test@example.org commit -q --no-gpg-sign -m client',
      'python3 -m venv venv',
      `venv/bin/${command.replace('/path/to/lastmile', cwd)} --no-compile --target packages`,
    ];
    await must('bash', ['-ec', script.join('\n')], { cwd });
  });
  return join(place, 'packages');
}

counterpart('Go and Python programs that use keys through lastmile-agent', [GO, PYTHON], () => {
  let instance: RunningInstance;
  let agent: Awaited<ReturnType<typeof startAgent>>;
  let guide: Guide;
  let place: string;
  let packages: string;
  beforeAll(async () => {
    const program = join(HERE, 'signer');
    const sources = [join(ROOT, 'deploy/examples/go'), join(ROOT, PAGE), program];
    place = await built('go-signer', sources, async (cwd) => {
      await cp(program, cwd, { recursive: true });
      await put(join(cwd, 'go.mod'), 'module application.example/client\ngo 1.26\n');
      const commands = new Guide(PAGE, { cwd }).take('Go', { '/path/to/lastmile/': ROOT });
      await must('bash', ['-ec', commands], { cwd, env: { GOPROXY: 'off' } });
      await must('go', ['build', '-trimpath', '-buildvcs=false', '.'], { cwd });
    });
    instance = await startInstance({ prepare: (directory) => allowPayments(directory, 'go', 'go/*') });
    const cwd = instance.directory;
    agent = await startAgent(['transit', '--instance', cwd, '--as', 'payments', '--timeout', '60s']);
    guide = new Guide(PAGE, { cwd, env: { LASTMILE_INSTANCE: cwd } });
    packages = await installPythonClient(guide.take('Python'));
  });
  afterAll(async () => {
    await agent?.stop();
    await instance?.stop();
  });

  async function keys(command: string) {
    const { code, printed } = await guide.run(`lastmile keys ${command} --timeout 60`);
    expect(code, printed).toBe(0);
  }
  async function rotate(key: string) {
    await keys(`prepare ${key} --reason test`);
    await keys(`activate ${key}@2 --reason test`);
  }
  async function goWithKey(key: string, algorithm: string) {
    await keys(`create ${key} --purpose sign --algorithm ${algorithm}`);
    const child = spawn(join(place, 'client'), { env: agent.env, stdio: ['pipe', 'pipe', 'inherit'] });
    onTestFinished(() => void child.kill());
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    return async (step: string) => {
      child.stdin.write(`${step} ${key}\n`);
      return (await lines.next()).value;
    };
  }
  async function python(script: string) {
    const env = { ...agent.env, PYTHONPATH: packages };
    return JSON.parse(await must('python3', ['-BS', '-c', `import json\n${script}`], { env }));
  }

  test.each([
    ['go/p384', 'ES384', 'sha3', 'must be SHA-256'],
    ['go/rsa', 'RS256 --algorithm PS256', 'salt', 'salt_length'],
    ['go/none', 'Ed25519 --token a', 'sha3', 'Ed25519ph'],
  ])(
    'Go issues a certificate and serves TLS with the key %s (%s), and rejects unsupported signer options',
    async (key, algorithm, step, error) => {
      const go = await goWithKey(key, algorithm);
      expect(await go('first')).toBe('signed');
      expect(await go(step)).toContain(error);
    },
  );

  test("a Go signer keeps using its key version after a rotation, and returns the broker's reason when a request is refused", async () => {
    const go = await goWithKey('go/tls', 'ES256');
    expect(await go('denied')).toBe('POLICY_DENIED no');
    expect(await go('foreign')).toContain('no usable version of payments/jwt has this public key');
    await keys('prepare go/tls --reason test');
    expect(await go('active')).toBe('signed');
    await keys('activate go/tls@2 --reason test');
    expect(await go('first')).toBe('signed');
    expect(await go('same')).toBe('signed');
    expect(await go('active')).toBe('signed with another version');
    await keys('deactivate go/tls@1 --reason test');
    expect(await go('first')).toBe('KEY_UNUSABLE no');
  });

  test("pip installs only the client's module, with Lastmile's version", async () => {
    const { version } = JSON.parse(await readFile(join(ROOT, 'package.json'), 'utf8'));
    expect((await readdir(packages)).sort()).toEqual([
      `lastmile_transit-${version}.dist-info`,
      'lastmile_transit.py',
    ]);
  });

  test("the documented Python example works before and after a key rotation, and exceptions carry the broker's error reason", async () => {
    const page = guide.take('Python');
    const [pem1, old] = await python(`${page}\nprint(json.dumps([pem, ciphertext]))`);
    await rotate('payments/jwt');
    await rotate('payments/data');
    const [pem2, active, pinned, ...rest] = await python(`${page}
def reason(*args):
    try: client.decrypt(*args)
    except Exception as error: return error.reason
pinned = client.sign("payments/jwt", b"order 4711", 1, marshaling_algorithm="jws")
print(json.dumps([pem, signature.hex(), pinned.signature.hex(), version, ciphertext[:9], plaintext.decode(),
    client.decrypt("payments/data", "${old}", b"order 4711").decode(),
    reason("payments/data", ciphertext), reason("billing/invoices", ciphertext)]))`);
    const message = Buffer.from('order 4711');
    expect(verify('sha256', message, pem2, Buffer.from(active, 'hex'))).toBe(true);
    expect(
      verify('sha256', message, { key: pem1, dsaEncoding: 'ieee-p1363' }, Buffer.from(pinned, 'hex')),
    ).toBe(true);
    expect(rest).toEqual([
      2,
      'vault:v2:',
      'card number',
      'card number',
      'CIPHERTEXT_REJECTED',
      'POLICY_DENIED',
    ]);
  });
});
