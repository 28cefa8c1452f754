// deploy/kubernetes and what `lastmile init --production --for kubernetes` writes: built by kustomize, held against the API's schemas, and run.

import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parseAllDocuments } from 'yaml';
import { Guide } from '../../fakes/guide.ts';
import { SvidIssuer } from '../../fakes/svid-files.ts';
import { FakeWorkloadApi } from '../../fakes/workload-api.ts';
import { violations } from './json-schema.ts';
import { done, IS_ROOT, put } from './own-root.ts';
import { type Manifest, Pod } from './pod.ts';
import { commandsOf, FIRST, withFirstRule } from './printed-steps.ts';
import { REPOSITORY, sharedRelease } from './releases.ts';

const SHIPPED = join(REPOSITORY, 'deploy/kubernetes');
const parent = mkdtempSync(join(tmpdir(), 'lastmile-kubernetes-'));
afterAll(() => rmSync(parent, { recursive: true }));

/** With no cluster in its configuration, so that it asks none. */
function kubectl(args: readonly string[]): readonly Manifest[] {
  const env = { PATH: process.env['PATH'], HOME: parent, KUBECONFIG: '/dev/null' };
  const printed = execFileSync('kubectl', args, { cwd: parent, env, encoding: 'utf8', stdio: 'pipe' });
  return parseAllDocuments(printed).map((document) => document.toJS() as Manifest);
}
const built = (directory: string): readonly Manifest[] => kubectl(['kustomize', directory]);
const edited = (manifests: readonly Manifest[], from: string | RegExp, to: string): readonly Manifest[] =>
  JSON.parse(JSON.stringify(manifests).replace(from, to));

describe.each([
  ['development', 'lastmile-development', 'lastmile:softhsm'],
  ['production', 'lastmile', 'registry.example.org/lastmile-hsm:0.2.0'],
])('the overlay for %s', (overlay, namespace, image) => {
  let manifests: readonly Manifest[];
  beforeAll(() => {
    manifests = built(join(SHIPPED, overlay));
  });
  const named = (kind: string, name = 'lastmile') =>
    manifests.find((each) => each.kind === kind && each.metadata.name === name);

  test('is what the API’s schemas allow, which refuse a misspelt member and a wrong type', () => {
    const set = [named('StatefulSet')!];
    const wrong = [
      ...edited(set, 'readinessProbe', 'readynessProbe'),
      ...edited(set, '"replicas":1', '"replicas":"1"'),
    ];
    expect(violations('kubernetes.json', [...manifests, ...wrong])).toEqual([
      expect.stringContaining('readynessProbe'),
      expect.stringMatching(/^spec.replicas: /),
    ]);
  });

  test('is in one namespace, and everything selects its one pod', () => {
    expect(new Set(manifests.map(({ metadata }) => metadata.namespace))).toEqual(new Set([namespace]));
    const labels = { 'app.kubernetes.io/name': 'lastmile' };
    expect(named('StatefulSet')?.spec).toMatchObject({
      replicas: 1,
      serviceName: 'lastmile-pods',
      template: { metadata: { labels } },
    });
    for (const name of ['lastmile', 'lastmile-pods'])
      expect(named('Service', name)?.spec).toMatchObject({ selector: labels });
    expect(named('PodDisruptionBudget')?.spec).toMatchObject({ selector: { matchLabels: labels } });
    expect(named('NetworkPolicy')?.spec).toMatchObject({
      podSelector: { matchLabels: labels },
      policyTypes: ['Ingress', 'Egress'],
      ingress: [{ ports: [{ port: 7443 }] }, { ports: [{ port: 9464 }] }],
    });
  });

  test('runs the one image, confined as the pods below are', () => {
    const { initContainers, containers } = named('StatefulSet')!.spec!.template!.spec;
    const securityContext = {
      allowPrivilegeEscalation: false,
      readOnlyRootFilesystem: true,
      capabilities: { drop: ['ALL'] },
    };
    for (const each of [...initContainers, ...containers])
      expect(each).toMatchObject({ image, securityContext });
  });
});

test('the overlay for production is what the README’s command writes', async () => {
  await new Guide('deploy/kubernetes/README.md', { cwd: parent }).next('Production');
  expect(built('lastmile-production')).toEqual(built(join(SHIPPED, 'production')));
});

describe.runIf(IS_ROOT)('as root: the pod', { timeout: 240_000 }, () => {
  const build = join(parent, 'build');
  const overlay = join(parent, 'overlay');
  let issuer: SvidIssuer;
  let agent: FakeWorkloadApi;
  let pod: Pod;
  let development: readonly Manifest[];

  async function register(spiffeId: string): Promise<void> {
    agent.set({
      svids: [{ spiffeId, ...(await issuer.issue(spiffeId)) }],
      x509Bundles: { 'example.org': issuer.certificate },
    });
  }
  async function issue(spiffeId: string, certificateFile: string, keyFile: string): Promise<void> {
    const { certificate, key } = await issuer.issue(spiffeId);
    put(certificateFile, certificate);
    put(keyFile, key, 0o600);
  }
  /** A line of the operator's shell, whose ports are forwarded to the pod's. */
  const run = (line: string): Promise<string> =>
    done(
      [
        ...pod.network,
        'sh',
        '-ec',
        `lastmile() { '${process.execPath}' '${build}/broker/main.js' "$@"; }\n${line}`,
      ],
      process.env,
      parent,
    );

  beforeAll(async () => {
    const release = await sharedRelease();
    mkdirSync(build);
    chmodSync(build, 0o755);
    await done(['sh', '-c', `tar -xzf ${release}/*.tar.gz -C ${build} --strip-components=1`]);
    issuer = await SvidIssuer.create();
    agent = await FakeWorkloadApi.start();
    const command = readFileSync(join(REPOSITORY, 'deploy/container/lastmile.sh'), 'utf8');
    pod = new Pod({ build, command, agent: agent.address.replace('unix://', '') });
    development = built(join(SHIPPED, 'development'));
  }, 400_000);
  afterAll(async () => {
    await pod?.[Symbol.asyncDispose]();
    agent?.stop();
  });

  test.each([
    [
      'a plain configMap volume',
      /"projected":{"sources":\[{(.*?)}\]}/,
      '$1',
      '/etc/lastmile can be changed by others (mode 0777)',
    ],
    [
      'the mode that fsGroup gives a PIN',
      /"defaultMode":256(?=,"secretName":"lastmile-pins")/,
      '"defaultMode":288',
      'can be read or changed by others (mode 0440)',
    ],
  ])('is refused as the README says with %s', async (_what, from, to, reason) => {
    pod.apply(edited(development, from, to));
    await expect(pod.start()).rejects.toThrow(reason);
    expect(readFileSync(join(SHIPPED, 'README.md'), 'utf8')).toContain(reason);
  });

  test('for development starts, answers its probes, and ends in order', async () => {
    await register('spiffe://example.org/ns/lastmile-development/sa/lastmile');
    pod.apply(development);
    await pod.start();
    for (const probe of ['startupProbe', 'livenessProbe', 'readinessProbe'] as const)
      await expect.poll(() => pod.probe(probe), { timeout: 30_000 }).toBe(200);
    expect(await pod.stop()).toBe(0);
  });

  test('for production signs, by the steps that init prints', async () => {
    // The token of the pod above stands for the HSM.
    for (const name of ['state', 'audit']) rmSync(join(pod.volume('data'), name), { recursive: true });
    const steps = await run(
      `lastmile init --production --for kubernetes --directory overlay --administrator spiffe://example.org/human/alice --image lastmile-hsm:1 \
        --module /usr/lib/softhsm/libsofthsm2.so --profile softhsm2 --label development --env SOFTHSM2_CONF=/run/hsm/a/client.conf`,
    );
    const [bundle = '', certificate = '', key = ''] = commandsOf(steps, 1);
    await register(/Register the pod .* as (\S+)\. /.exec(steps)![1]!);
    put(bundle, issuer.certificate);
    await issue('spiffe://example.org/human/alice', certificate, key);
    await issue(FIRST, join(parent, 'SVID.pem'), join(parent, 'SVID-KEY.pem'));
    put(join(parent, 'PIN-FILE'), 'development\n');
    put(
      join(parent, 'HSM-CLIENT-DIRECTORY/client.conf'),
      'directories.tokendir = /var/lib/lastmile/tokens\n',
    );
    put(join(parent, 'FILE'), 'the first');

    // kubectl makes the objects, and the pod stands for the cluster that would get them.
    const secrets: Manifest[] = [];
    const follow = async (step: number): Promise<string> => {
      let printed = '';
      for (const line of commandsOf(steps, step)) {
        const [program, ...args] = line.split(' ');
        if (program === 'lastmile')
          printed += await run(args[0] === 'policy' ? line : `${line} --timeout 60`);
        else if (args.includes('secret'))
          secrets.push(...kubectl([...args, '--dry-run=client', '--output=yaml']));
        else if (args[0] === 'apply') pod.apply([...secrets, ...built(args[2]!)]);
        else if (args.includes('rollout')) await pod.start();
        else expect(line).toMatch(/create namespace lastmile$|port-forward lastmile-0 7443 7444 &$/);
      }
      return printed;
    };
    for (const step of [2, 3, 4]) await follow(step);
    expect(await pod.probe('readinessProbe')).toBe(200);

    // The policy arrives as a new `..data`, under a broker that serves.
    put(join(overlay, 'policy.yaml'), withFirstRule(readFileSync(join(overlay, 'policy.yaml'), 'utf8')));
    await follow(5);
    await expect.poll(() => follow(6), { timeout: 60_000 }).toBeDefined();
    expect(readFileSync(join(parent, 'FILE.sig'))).toHaveLength(64);
    expect(await follow(7)).toMatch(/^result: +sound$/m);
  });

  test('gives the module’s files to its worker alone', () => {
    const directory = join(pod.volume('hsm'), 'a');
    expect(readdirSync(directory)).toEqual(['client.conf']);
    expect(statSync(directory)).toMatchObject({ uid: 64_010, mode: 0o40700 });
  });

  test('is alive and not ready while its token serves nothing', async () => {
    await run(`lastmile freeze token a --reason 'a test' --instance ${overlay} --timeout 60`);
    await expect.poll(() => pod.probe('readinessProbe'), { timeout: 30_000 }).toBe(503);
    expect(await pod.probe('livenessProbe')).toBe(200);
    expect(await pod.stop()).toBe(0);
    expect(existsSync(join(pod.volume('data'), 'audit/checkpoint'))).toBe(true);
  });
});
