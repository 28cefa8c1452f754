// @module-tag slow

// Runs pods from deploy/kubernetes and from the output of `lastmile init --production --for kubernetes`.

import {
  chmodSync,
  chownSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
} from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { PASSWORD, Postgres } from '../../fakes/cluster/postgres.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { FakeWorkloadApi } from '../../fakes/identity/workload-api.ts';
import { edited, kubectl, SHIPPED } from './kustomize.ts';
import { done, IS_ROOT, put, start } from './own-root.ts';
import { type Manifest, Pod } from './pod.ts';
import { commandsOf, FIRST, withFirstRule } from './printed-steps.ts';
import { REPOSITORY, sharedRelease } from './releases.ts';

const parent = mkdtempSync(join(tmpdir(), 'lastmile-kubernetes-'));
afterAll(() => rmSync(parent, { recursive: true }));

const built = (directory: string): readonly Manifest[] => kubectl(parent, ['kustomize', directory]);

describe.runIf(IS_ROOT)('a broker pod started from the Kubernetes manifests (needs root)', () => {
  const build = join(parent, 'build');
  const overlay = join(parent, 'overlay');
  let issuer: SvidIssuer;
  let agent: FakeWorkloadApi;
  let node: ConstructorParameters<typeof Pod>[0];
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
  /** Runs a command as an operator with ports forwarded to the pod. */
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
    node = { build, command, agent: agent.address.replace('unix://', '') };
    pod = new Pod(node);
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
  ])(
    'a pod with %s fails to start with the error that the Kubernetes guide quotes',
    async (_what, from, to, reason) => {
      pod.apply(edited(development, from, to));
      await expect(pod.start()).rejects.toThrow(reason);
      expect(readFileSync(join(REPOSITORY, 'docs/guides/install-kubernetes.md'), 'utf8')).toContain(reason);
    },
  );

  test('starts in development, passes its probes and shuts down cleanly', async () => {
    await register('spiffe://example.org/ns/lastmile-development/sa/lastmile');
    pod.apply(development);
    await pod.start();
    for (const probe of ['startupProbe', 'livenessProbe', 'readinessProbe'] as const)
      await expect.poll(() => pod.probe(probe), { timeout: 30_000 }).toBe(200);
    expect(await pod.stop()).toBe(0);
  });

  test('starts again after fsGroup has opened its volume to a group, and restores every mode', async () => {
    const data = pod.volume('data');
    const modes = `find ${data} -path ${data}/state/* -prune -o -printf '%m %p\\n' | sort`;
    const before = (await done(['sh', '-fc', modes])).split('\n');
    await done([
      'sh',
      '-ec',
      `chgrp -R 2000 ${data}; chmod -R g+rw ${data}; find ${data} -type d -exec chmod g+xs {} +`,
    ]);
    await pod.start();
    expect(await pod.stop()).toBe(0);
    const kept = before.filter((line) => existsSync(line.replace(/^\d+ /, '')));
    expect(kept.join('\n')).toContain('/tokens/');
    expect((await done(['sh', '-fc', modes])).split('\n')).toEqual(expect.arrayContaining(kept));
  });

  test('signs in production after the steps that init prints', async () => {
    // The previous pod's token stands in for the HSM.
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

    // kubectl generates the objects, and the simulated pod receives them instead of a cluster.
    const secrets: Manifest[] = [];
    const follow = async (step: number): Promise<string> => {
      let printed = '';
      for (const line of commandsOf(steps, step)) {
        const [program, ...args] = line.split(' ');
        if (program === 'lastmile')
          printed += await run(args[0] === 'policy' ? line : `${line} --timeout 60`);
        else if (args.includes('secret'))
          secrets.push(...kubectl(parent, [...args, '--dry-run=client', '--output=yaml']));
        else if (args[0] === 'apply') pod.apply([...secrets, ...built(args[2]!)]);
        else if (args.includes('rollout')) await pod.start();
        else expect(line).toMatch(/create namespace lastmile$|port-forward lastmile-0 7443 7444 &$/);
      }
      return printed;
    };
    for (const step of [2, 3, 4]) await follow(step);
    expect(await pod.probe('readinessProbe')).toBe(200);

    // The policy arrives as a new `..data` link while the broker is running.
    put(join(overlay, 'policy.yaml'), withFirstRule(readFileSync(join(overlay, 'policy.yaml'), 'utf8')));
    await follow(5);
    await expect.poll(() => follow(6), { timeout: 60_000 }).toBeDefined();
    expect(readFileSync(join(parent, 'FILE.sig'))).toHaveLength(64);
    expect(await follow(7)).toMatch(/^result: +valid$/m);
  });

  test("makes the HSM client's configuration readable only by the token worker's user", () => {
    const directory = join(pod.volume('hsm'), 'a');
    expect(readdirSync(directory)).toEqual(['client.conf']);
    expect(statSync(directory)).toMatchObject({ uid: 64_010, mode: 0o40700 });
  });

  test('is live but not ready while its only token is frozen', async () => {
    await run(`lastmile freeze token a --reason 'a test' --instance ${overlay} --timeout 60`);
    await expect.poll(() => pod.probe('readinessProbe'), { timeout: 30_000 }).toBe(503);
    expect(await pod.probe('livenessProbe')).toBe(200);
    expect(await pod.stop()).toBe(0);
    expect(existsSync(join(pod.volume('data'), 'audit/checkpoint'))).toBe(true);
  });

  async function generatedCluster() {
    put(join(parent, 'client/softhsm2.conf'), 'directories.tokendir = /var/lib/lastmile/tokens\n');
    await run(
      `lastmile init --production --for kubernetes --directory cluster --administrator spiffe://example.org/human/alice --image lastmile-hsm:1 \
        --module /usr/lib/softhsm/libsofthsm2.so --profile softhsm2 --label payments --env SOFTHSM2_CONF=/run/hsm/a/softhsm2.conf \
        --pin-file PIN-FILE --hsm-client client --replicas 3 --database 127.0.0.1 --database-password-file database.password --database-ca database-ca.pem`,
    );
    return built(join(parent, 'cluster'));
  }

  async function shippedCluster() {
    const keys = [];
    for (const n of [0, 1, 2]) {
      const entry = await run(`lastmile cluster key lastmile-${n}.key --origin example.org/lastmile/${n}`);
      keys.push(/public_key: "(.*)"/.exec(entry)?.[1]);
    }
    const secret = (name, files) =>
      kubectl(parent, [
        ...['create', 'secret', 'generic', name, '--dry-run=client', '--output=yaml'],
        ...files.map((file) => `--from-file=${file}`),
      ]);
    const text = JSON.stringify([
      ...built(join(SHIPPED, 'cluster')),
      ...secret('lastmile-cluster-keys', ['lastmile-0.key', 'lastmile-1.key', 'lastmile-2.key']),
      ...secret('lastmile-database', ['password=database.password', 'ca.pem=database-ca.pem']),
      ...development.filter(({ kind }) => kind === 'Secret'),
    ])
      .replaceAll(/KEY_(\d)/g, (_, n) => keys[n])
      .replaceAll('db1.example.org, db2.example.org', '127.0.0.1')
      .replaceAll('/opt/hsm/lib/libpkcs11.so', '/usr/lib/softhsm/libsofthsm2.so')
      .replaceAll('HSM_CONF: /run/hsm/a/client.conf', 'SOFTHSM2_CONF: /run/hsm/a/softhsm2.conf');
    return JSON.parse(text);
  }

  test.each([
    ['one configuration file', generatedCluster, [1, 2, 3], 'lastmile-3 is not a member'],
    ['a configuration file for each pod', shippedCluster, [0, 1, 2], 'lastmile-3'],
  ])('runs as a three-broker cluster on one PostgreSQL, with %s', async (_, write, numbers, refusal) => {
    await using opened = new AsyncDisposableStack();
    const { primary } = opened.use(await Postgres.start());
    const [ca, serverKey] = [join(primary.data, 'server.crt'), join(primary.data, 'server.key')];
    const subject = ['-subj', '/CN=db', '-addext', 'subjectAltName=IP:127.0.0.1'];
    await done([
      'openssl',
      'req',
      '-x509',
      '-newkey',
      'ed25519',
      '-nodes',
      '-keyout',
      serverKey,
      '-out',
      ca,
      ...subject,
    ]);
    chownSync(serverKey, statSync(primary.data).uid, 0);
    await primary.set('ssl', 'on');
    cpSync(ca, join(parent, 'database-ca.pem'));
    put(join(parent, 'database.password'), PASSWORD);

    const manifests = await write();

    // Each pod has its own network: its loopback port 5432 is relayed to the database through a unix socket.
    const socket = join(parent, 'database.sock');
    const relay = createServer((near) => {
      const far = connect(primary.port, '127.0.0.1').on('error', () => near.destroy());
      near
        .on('error', () => far.destroy())
        .pipe(far)
        .pipe(near);
    }).listen(socket);
    opened.defer(() => void relay.close());
    const inPod = `net.createServer((near) => stream.pipeline(near, net.connect('${socket}'), near, () => {}))
      .listen(5432, '127.0.0.1', () => console.log('listening'))`;
    const conf = join(parent, 'softhsm2.conf');
    const tokens = join(parent, 'tokens');
    mkdirSync(tokens);
    opened.defer(() => rmSync(tokens, { recursive: true }));
    put(conf, `directories.tokendir = ${tokens}\n`);
    const token = ['--label', 'payments', '--pin', 'development', '--so-pin', 'development'];
    await done(['softhsm2-util', '--init-token', '--free', ...token], {
      ...process.env,
      SOFTHSM2_CONF: conf,
    });
    await register('spiffe://example.org/ns/lastmile/sa/lastmile');
    const pods = [0, 1, 2].map((n) => opened.use(new Pod(node, `lastmile-${n}`)));
    for (const each of pods) {
      each.apply(manifests);
      await done(['cp', '-a', tokens, each.volume('data')]);
      await done(['chown', '-R', '64010:64010', join(each.volume('data'), 'tokens')]);
      await each.hasNetwork();
      const relaying = start([...each.network, process.execPath, '-e', inPod]);
      opened.defer(() => void relaying.child.kill());
      await relaying.says(/listening/);
    }

    await expect(pods[1]!.start()).rejects.toThrow('the shared database is empty');
    for (const each of pods) await each.start();
    for (const each of pods)
      await expect.poll(() => each.probe('readinessProbe'), { timeout: 30_000 }).toBe(200);
    const extra = opened.use(new Pod(node, 'lastmile-3'));
    extra.apply(manifests);
    await expect(extra.start()).rejects.toThrow(refusal);
    expect(await primary.query('SELECT origin FROM lastmile.heartbeat ORDER BY origin')).toEqual(
      numbers.map((n) => ({ origin: `example.org/lastmile/${n}` })),
    );
  });
});
