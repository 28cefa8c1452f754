import { accessSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { CommandLine } from '../../../test/fakes/command-line.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/smallest-config.ts';
import { defaultInstance } from '../../client/default-instance.ts';
import { fileStamp } from '../../common/fs/file-stamp.ts';

vi.mock('node:fs', async (original) => {
  const fs = await original<typeof import('node:fs')>();
  return { ...fs, accessSync: vi.fn(fs.accessSync) };
});

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const at = (name: string) => cli.path(`.lastmile/${name}`);
const run = (line: string) => cli.run(line.split(' '));
const ALICE = 'spiffe://example.org/human/alice';
const POLICY = `version: 1
rules:
  - { id: workload.app.a, workloads: ["spiffe://example.org/app"], keys: [a], operations: [verify] }
`;

function report(files: object): void {
  const paths = { config: '/host/lastmile.yaml', policy: '/host/policy.yaml' };
  cli.answers('GetPolicy', {
    content: Buffer.from(POLICY),
    files: { ...paths, trustDomains: ['example.org'], administrators: [ALICE], ...files },
  });
}

function makeOverlay(): void {
  writeFileSync(at('kustomization.yaml'), 'configMapGenerator: [{ files: [lastmile.yaml, policy.yaml] }]\n');
}

beforeEach(() => {
  vi.mocked(accessSync).mockReset();
  for (const file of globSync(at('{kustomization,policy.after-*}.yaml'))) rmSync(file);
  writeFileSync(
    at('lastmile.yaml'),
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`,
  );
  writeFileSync(at('policy.yaml'), POLICY);
  report({ configStamp: 'another file' });
  cli.answers('ListKeyVersions', {});
  cli.answers('DiffConfiguration', {});
});

it("edits the policy file only if the broker's stamp shows that it reads this directory", async () => {
  const { code, out, err } = await run('workload remove app');
  expect(code, err).toBe(1);
  expect(out).toContain("to /host/policy.yaml on the broker's host");
  expect(readFileSync(at('policy.yaml'), 'utf8')).toBe(POLICY);

  report({ configStamp: await fileStamp(at('lastmile.yaml')) });
  cli.answers('ReloadPolicy', {});
  await run('workload remove app');
  expect(readFileSync(at('policy.yaml'), 'utf8')).not.toContain('workload.app');
});

it("does not issue a remote administrator's ID by default", async () => {
  expect((await run('client add alice --role auditors')).err).toContain('is already in use');
});

it('does not plan an issuer from a lastmile.yaml that the broker does not use', async () => {
  const { err } = await run(
    'workload add b --key b --allow sign --kubernetes a/b --issuer https://a.invalid',
  );
  expect(err).toContain('is not a current copy');
});

it('does not let a stale overlay undo the active policy', async () => {
  makeOverlay();
  writeFileSync(at('policy.yaml'), `${POLICY}# earlier\n`);
  expect((await run('workload remove app')).err).toContain('has an earlier policy');
});

it('does not copy a private key into the ConfigMap', async () => {
  makeOverlay();
  writeFileSync(cli.path('keys.json'), '{"keys":[{"kty":"EC","d":"secret"}]}');
  const flags = '--kubernetes a/b --issuer https://a.invalid --jwks-file keys.json';
  expect((await run(`workload add b --key b --allow sign ${flags}`)).err).toContain('JWK Set of public keys');
});

it('in a cluster, --at-once activates the rule and records it in the overlay', async () => {
  makeOverlay();
  report({ isCluster: true });
  cli.answers('ListKeyVersions', {
    keys: [{ key: 'b', state: 'active', purpose: 'sign', algorithms: ['ES256'] }],
  });
  const getActive = cli.broker.answers.get('GetPolicy')!;
  let proposed: unknown;
  cli.broker.answers.set('ProposePolicy', ({ content }) => {
    proposed = content;
    return { policyHash: 'sha256:new' };
  });
  cli.broker.answers.set('GetPolicy', (request, call) =>
    request.policyHash === 'sha256:new' ? { content: proposed } : getActive(request, call),
  );
  const activate = vi.fn(() => ({}));
  cli.broker.answers.set('ActivatePolicy', activate);
  const add = 'workload add b --key b --allow sign --spiffe-id spiffe://example.org/b';
  expect((await run(add)).out).toContain('policy activate');
  expect(activate).not.toHaveBeenCalled();
  expect(await run(`${add} --at-once`)).toMatchObject({ code: 0 });
  expect(activate).toHaveBeenCalledOnce();
  expect(readFileSync(at('policy.yaml'), 'utf8')).toContain('workload.b.b');
});

it('says that permission is denied, instead of advising `init`', async () => {
  vi.mocked(accessSync).mockImplementation(() => {
    throw Object.assign(new Error('denied'), { code: 'EACCES' });
  });
  expect(defaultInstance({}, cli.path('elsewhere'))).toBe('/etc/lastmile');
  for (const line of ['status', 'keys mine']) {
    const { err } = await run(`${line} --instance locked`);
    expect(err).toMatch(/permission denied.*sudo/s);
    expect(err).not.toContain('lastmile init');
  }
});
