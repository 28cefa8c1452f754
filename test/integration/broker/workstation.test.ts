// @module-tag slow

/** Administers a production broker whose files exist only in its own mount namespace. */

import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, sign, X509Certificate } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { freePorts } from '../../fakes/network/free-port.ts';

const ISSUER = 'https://kubernetes.example.org';
const cluster = generateKeyPairSync('ec', { namedCurve: 'P-256' });
let cwd: string;
let broker: RunningInstance | undefined;
let target: string;

const at = (name: string) => join(cwd, name);
const read = (name: string) => readFileSync(at(name), 'utf8');
const sh = (script: string) => execFileSync('sh', ['-ec', script], { cwd, encoding: 'utf8', stdio: 'pipe' });

async function attempt(line: string, instance = 'overlay') {
  const env = {
    HOME: cwd,
    LASTMILE_INSTANCE: instance,
    LASTMILE_CA_PASSPHRASE_FILE: 'passphrase',
    LASTMILE_TIMEOUT: '60',
  };
  return await runCommand(line.split(' '), { env, cwd });
}

async function run(line: string, instance?: string) {
  const { code, out, err } = await attempt(line, instance);
  expect(code, `${line}\n${out}${err}`).toBe(0);
  return out;
}

/** Copies only what the kustomization carries into the pod's volumes. */
function sync(): void {
  const { files } = parse(read('overlay/kustomization.yaml')).configMapGenerator[0];
  sh(`cd overlay; cp secrets/tls/* ../node/tls; cp ${files.toReversed().join(' ')} ../node/config`);
}

async function apply(): Promise<void> {
  sync();
  await run('config reload');
  await run('policy reload');
}

function serviceAccountToken(audience: string): string {
  const now = Math.floor(Date.now() / 1000);
  const claims = {
    iss: ISSUER,
    aud: [audience],
    sub: 'system:serviceaccount:billing:api',
    iat: now,
    exp: now + 600,
    'kubernetes.io': {
      namespace: 'billing',
      serviceaccount: { name: 'api', uid: '1' },
      pod: { name: 'api-0', uid: '2' },
    },
  };
  const parts = [{ alg: 'ES256', kid: 'one' }, claims];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  const key = { key: cluster.privateKey, dsaEncoding: 'ieee-p1363' } as const;
  return `${signed}.${sign('sha256', Buffer.from(signed), key).toString('base64url')}`;
}

describe.runIf(process.getuid?.() === 0)('from a workstation', { timeout: 240_000 }, () => {
  beforeAll(async () => {
    cwd = mkdtempSync(join(tmpdir(), 'lastmile-workstation-'));
    sh(`chmod 755 .; umask 022; mkdir -p tokens data node/config node/tls node/hsm/a
    echo "directories.tokendir = $PWD/tokens" >hsm.conf
    SOFTHSM2_CONF=hsm.conf softhsm2-util --init-token --free --label a --pin 123456 --so-pin 12345678
    chown -R 64010:64010 tokens node/hsm/a; umask 077; echo 123456 >pin; echo a long passphrase >passphrase`);
    await run(
      `init --production --for kubernetes --own-ca --directory overlay --administrator spiffe://example.org/human/alice --image hsm:1 --module /usr/lib/softhsm/libsofthsm2.so --label a --env SOFTHSM2_CONF=${cwd}/hsm.conf --pin-file pin`,
    );
    const port = await freePorts();
    target = `127.0.0.1:${port}`;
    sh(`sed -i -E 's/[0-9.]+:7443/${target}/; s/:7444/:${port + 1}/; /:9464/d; s#/var/lib/lastmile#${cwd}/data#' overlay/lastmile.yaml overlay/client/operator.json
    cp -a overlay/secrets/pins node`);
    sync();
    const mounts = `mount -t tmpfs -o mode=755 none /run
    for name in config tls pins hsm; do mkdir /run/$name; mount --bind -o ro ${cwd}/node/$name /run/$name; done; exec "$@"`;
    broker = await serveInstance({
      parent: cwd,
      directory: '/run/config',
      wrapper: ['unshare', '--mount', 'sh', '-ec', mounts, 'sh'],
    });
  }, 240_000);
  afterAll(async () => {
    await broker?.stop();
    rmSync(cwd, { recursive: true, force: true });
  });

  it('adds a pod to the overlay, and the pod signs with the generated files', async () => {
    const jwk = { ...cluster.publicKey.export({ format: 'jwk' }), kid: 'one', alg: 'ES256' };
    writeFileSync(at('keys.json'), JSON.stringify({ keys: [jwk] }));
    const add = `workload add billing --key billing/jwt --allow sign --kubernetes billing/api --issuer ${ISSUER} --jwks-file keys.json`;
    expect(await run(add)).toContain(`1. kubectl apply --kustomize ${at('overlay')}`);
    expect(await run(add)).toContain('1. kubectl apply --kustomize');
    expect(read('overlay/lastmile.yaml')).toContain('jwks_file: kubernetes.jwks');
    await run('client add erin --role auditors');
    await run('client add frank --role administrators');
    expect(await attempt('policy reload')).toMatchObject({
      code: 1,
      err: expect.stringContaining('kubectl apply'),
    });
    await apply();
    await run('status --as frank');
    await run('keys list --as erin');

    const profile = JSON.parse(read('overlay/workloads/billing/profile.json'));
    expect(profile.target).toBe('lastmile.lastmile.svc:7443');
    const [{ serviceAccountToken: projection }] = parse(read('overlay/workloads/billing/pod.yaml')).spec
      .volumes[0].projected.sources;
    sh(`mkdir -p pod/client; cp overlay/workloads/billing/bundle.pem pod
    sed -E 's#/var/run/lastmile(-key)?#${cwd}/pod#' overlay/workloads/billing/profile.json >pod/client/billing.json`);
    writeFileSync(at('pod/token'), serviceAccountToken(projection.audience));
    await run(`sign billing/jwt keys.json --out keys.sig --target ${target}`, 'pod');
  });

  it('changes the policy and rolls it back, and keeps the overlay current', async () => {
    const before = read('overlay/policy.yaml');
    const { policyHash } = JSON.parse(await run('status --json'));
    expect(await run('workload remove billing')).toContain('removed rules');
    expect(read('overlay/policy.yaml')).not.toContain('workload.billing');
    await run(`policy activate --hash ${policyHash} --reason undo`);
    expect(read('overlay/policy.yaml')).toBe(before);
    await apply();
  });

  it.each([
    ['profile', 'true'],
    ['copy', 'cp overlay/lastmile.yaml overlay/policy.yaml copy'],
    ['unrelated', 'echo "nonsense: 1" >unrelated/lastmile.yaml'],
  ])('changes the policy from a directory that is a %s', async (name, prepare) => {
    sh(
      `mkdir -p ${name}/client; cp overlay/client/operator* ${name}/client; cp overlay/trust-bundle.pem ${name}; ${prepare}`,
    );
    const add = `workload add ${name} --key ${name}/key --allow sign`;
    await run(add, name);
    await run(`sign ${name}/key keys.json --out ${name}.sig --as ${name}`, name);
    expect((await attempt('ca renew broker', name)).err).toContain('ca renew --export');
    expect((await attempt('ca replace other-ca --yes', name)).err).toContain('on another host');
    expect(existsSync(at('other-ca'))).toBe(false);
    await run(`ca renew ${name}`, name);
  });

  it('renews the certificate Secret, and replaces the CA one applied step at a time', async () => {
    const certificate = () => new X509Certificate(read('overlay/secrets/tls/tls.crt'));
    const old = certificate().serialNumber;
    expect(await run('ca renew')).toContain('kubectl apply');
    expect(certificate().serialNumber).not.toBe(old);
    expect((await attempt('ca replace next --yes --force --until move')).err).toContain('after each step');
    for (const step of ['trust', 'move', 'retire']) {
      expect(await run(`ca replace next --yes --force --until ${step}`)).toContain('kubectl apply');
      sync();
      if (step === 'trust') await run('config reload');
    }
    await run('config reload');
    const root = new X509Certificate(read('next/ca.key'));
    expect(certificate().verify(root.publicKey)).toBe(true);
    for (const bundle of ['trust-bundle.pem', 'workloads/billing/bundle.pem']) {
      expect(read(`overlay/${bundle}`).trim()).toBe(root.toString().trim());
    }
  });

  // Last, because the broker would reject these settings: no provider listens.
  it('writes single sign-on to the overlay, once', async () => {
    const provider = `https://127.0.0.1:${await freePorts()}`;
    const sso = `client sso --issuer ${provider} --client-id cli --role auditors=auditor`;
    expect(await run(sso)).toContain('1. kubectl apply --kustomize');
    expect(read('overlay/kustomization.yaml')).toContain('people-ca.pem');
    const config = read('overlay/lastmile.yaml');
    expect(config).toContain('people_ca');
    expect(await run(sso)).toContain('1. kubectl apply --kustomize');
    expect(read('overlay/lastmile.yaml')).toBe(config);
  });
});
