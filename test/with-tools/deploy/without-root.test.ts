// Runs production brokers from `init --user`, on a host and in a pod, under user ids that have no account.

import { generateKeyPairSync } from 'node:crypto';
import { chmodSync, chownSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { MAIN } from '../../fakes/instance/instance.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { violations } from './json-schema.ts';
import { edited, kubectl, SHIPPED } from './kustomize.ts';
import { done, IS_ROOT, PATH, put, type Started, start } from './own-root.ts';
import { Pod } from './pod.ts';
import { commandsOf } from './printed-steps.ts';
import { REPOSITORY } from './releases.ts';

const UID = 1_000_680_000;
const AS_USER = `setpriv --reuid ${UID} --regid ${UID} --clear-groups`;
const INIT =
  'lastmile init --production --own-ca --administrator spiffe://example.org/human/alice --module /usr/lib/softhsm/libsofthsm2.so --profile softhsm2 --label a --pin-file pin';
const LIMIT = { timeout: 300_000 };

const parent = mkdtempSync(join(tmpdir(), 'lastmile-without-root-'));
afterAll(() => rmSync(parent, { recursive: true }));
const at = (path: string): string => join(parent, path);
const env = {
  PATH: `${at('bin')}:${PATH}`,
  NODE_COMPILE_CACHE: at('compiled'),
  LASTMILE_INSTANCE: at('etc'),
  LASTMILE_CA_DIR: at('ca'),
  LASTMILE_CA_PASSPHRASE_FILE: at('passphrase'),
};
const sh = (lines: string): Promise<string> => done(['sh', '-euc', lines], env, parent);
const usersIn = (status: string) => new Set(JSON.parse(status).processes.map(({ uid }) => uid));

chmodSync(parent, 0o755);
put(at('bin/lastmile'), `#!/bin/sh\nexec '${process.execPath}' '${MAIN}' "$@"\n`, 0o755);
put(at('passphrase'), 'the passphrase of the test', 0o600);

async function createToken(directory: string): Promise<void> {
  rmSync(at('pin'), { force: true });
  put(at('pin'), '123456', 0o600);
  put(join(directory, 'softhsm2.conf'), `directories.tokendir = ${directory}\n`);
  await sh(`SOFTHSM2_CONF=${directory}/softhsm2.conf softhsm2-util --init-token --free --label a --pin 123456 --so-pin 123456
    chown -R ${UID} ${directory}`);
}

describe.runIf(IS_ROOT)('an unprivileged broker on a host (needs root)', LIMIT, () => {
  let serveLine: string;
  let broker: Started | undefined;
  async function serve(): Promise<void> {
    broker = start(['sh', '-c', `exec ${serveLine}`], env, parent);
    await broker.says(/^{"serving":/m);
  }
  async function stop(): Promise<void> {
    broker?.child.kill();
    await broker?.ended;
  }
  const sign = () => sh('lastmile sign orders/jwt bin/lastmile --as orders --encoding hex --timeout 60');

  beforeAll(async () => {
    await createToken(at('tokens'));
    const ports = `--listen 127.0.0.1 --workloads-port ${await freePort()} --control-port ${await freePort()}`;
    const steps = await sh(
      `${INIT} --user ${UID} --directory etc --data data ${ports} --env SOFTHSM2_CONF=${at('tokens/softhsm2.conf')}`,
    );
    const commands = commandsOf(steps, 1);
    serveLine = commands.at(-1)!;
    await sh(commands.slice(0, -1).join('\n'));
    // The PIN gets the owner and mode of a file that a platform provides.
    await sh(`chown 0:${UID} pin; chmod 0440 pin; install -d -m 0755 exporter
      echo 'telemetry: { metrics_file: ${at('exporter/lastmile.prom')}, interval: 1s }' >>etc/lastmile.yaml`);
  }, LIMIT.timeout);
  afterAll(stop);

  test.each([
    ['only root can read', 0, 0, 0o600, `user id ${UID} cannot read`],
    ['another group can read', UID, 4711, 0o440, 'by others (mode 0440)'],
    ['its group can write', 0, UID, 0o460, 'by others (mode 0460)'],
    ['another user owns', 4711, UID, 0o440, 'belongs to user 4711'],
  ])('`config check` rejects a key that %s', async (_, uid, gid, mode, message) => {
    const key = at('etc/svid/svid_key.pem');
    using undo = new DisposableStack();
    undo.defer(() => chownSync(key, 0, UID));
    undo.defer(() => chmodSync(key, 0o640));
    chownSync(key, uid, gid);
    chmodSync(key, mode);
    await expect(sh('lastmile config check')).rejects.toThrow(message);
  });

  test.each([
    ['separate users without root', AS_USER, '{}', 'needs the broker to be started as root'],
    ['another user', AS_USER, '{ mode: shared, uid: 4711 }', 'isolation.uid is 4711'],
  ])('`config check` warns of %s', async (_, wrapper, isolation, message) => {
    const text = readFileSync(at('etc/lastmile.yaml'), 'utf8');
    put(
      at('etc/other.yaml'),
      text
        .replace(/^isolation:\n( .*\n)+/m, `isolation: ${isolation}\n`)
        .replace(at('pin'), at('absent.pin')),
    );
    await sh(`chmod 0644 etc/other.yaml; install -m 0600 -o ${UID} etc/svid/svid_key.pem data/key.pem
      sed -i 's|key: .*svid_key.pem.*|key: ${at('data/key.pem')}|' etc/other.yaml`);
    expect(await sh(`${wrapper} lastmile config check etc/other.yaml`)).toContain(message);
  });

  test('`config check` passes if systemd hides the PIN’s credential, as it does from the backup', async () => {
    await sh(
      "sed 's/pin: .*/pin: { credential: token-a }/' etc/lastmile.yaml >etc/other.yaml; chmod 0644 etc/other.yaml",
    );
    expect(
      await sh(`CREDENTIALS_DIRECTORY=${at('ca')} ${AS_USER} lastmile config check etc/other.yaml`),
    ).toMatch(/^valid/);
  });

  test('signs for a workload that root adds, and reports what it gives up', async () => {
    await serve();
    await sh('lastmile workload add orders --key orders/jwt --allow sign --timeout 60');
    expect(await sign()).toMatch(/^[0-9a-f]{128}$/m);
    expect(usersIn(await sh('lastmile status --json --timeout 60'))).toEqual(new Set([UID]));
    const status = await sh('lastmile status --timeout 60');
    expect(status).toMatch(/^isolation: .* can reach the PINs/m);
    expect(status).toContain(`setfacl -m u:${UID}:rwx ${at('exporter')}`);
    expect(await sh('lastmile audit posture --timeout 60 || true')).toMatch(
      /process-isolation.*share one user/,
    );
  });

  test('writes the metrics file once it may', async () => {
    await sh(`chown 110:${UID} exporter; chmod g+w exporter`);
    expect(await sh('lastmile config check')).not.toContain('setfacl');
    await expect
      .poll(() => sh('cat exporter/lastmile.prom'), { timeout: 60_000 })
      .toContain('lastmile_serving');
  });

  test('can read the cluster key that root creates in its instance, and no other key', async () => {
    await sh(
      'for at in etc tokens; do lastmile cluster key $at/cluster.key --origin example.org/lastmile/1; done',
    );
    expect(['etc', 'tokens'].map((name) => statSync(at(`${name}/cluster.key`)).gid)).toEqual([UID, 0]);
    await sh('lastmile ca issue spiffe://example.org/human/bob --out etc/bob.pem');
    expect(await sh(`${AS_USER} find etc -maxdepth 1 -name 'bob*' -readable`)).toBe('');
  });

  test('rejects a reload of what it cannot read, until root runs the fix', async () => {
    const refusal = (file: string): string => `cannot read ${at(file)}: run \`lastmile config share`;
    await sh(`umask 077; cd etc; cp policy.yaml new; mv new policy.yaml; echo 654321 >next.pin
      sed -i 's|^    pin: .*|&\\n    next_pin: { file: next.pin }|' lastmile.yaml`);
    await expect(sh('lastmile policy reload --timeout 60')).rejects.toThrow(refusal('etc/policy.yaml'));
    await expect(sh('lastmile config reload --timeout 60')).rejects.toThrow(refusal('etc/next.pin'));
    await sh('lastmile config share; lastmile config reload --timeout 60; chmod g= etc/svid/svid.pem');
    await expect(sh('lastmile config reload --timeout 60')).rejects.toThrow(refusal('etc/svid/svid.pem'));
    await sh('chmod g= etc/next.pin');
    await expect(sh('lastmile tokens swap-module a --reason test --timeout 60')).rejects.toThrow(
      refusal('etc/next.pin'),
    );
    await expect(sh(`${AS_USER} lastmile config share`)).rejects.toThrow('only root');
    await sh('lastmile config share; lastmile policy reload --timeout 60');
  });

  test.each([
    ['lastmile.yaml', 'lastmile.yaml'],
    ['svid/svid_bundle.pem', 'svid/svid_bundle.pem'],
    ['svid', 'svid/svid_key.pem'],
    ['next.pin', 'next.pin'],
  ])('does not start if %s is closed to it, and names the file and the fix', async (closed, named) => {
    await sh(`chmod g= etc/${closed}`);
    const printed = await sh(`${serveLine} 2>&1 || true`);
    await sh('lastmile config share');
    expect(printed).toContain(at(`etc/${named}`));
    expect(printed).toMatch(/user id \d+.* run `lastmile config share/);
    expect(printed).not.toMatch(/^\s+at /m);
  });

  test('can change nothing in its instance, and cannot read the client profiles', async () => {
    expect(await sh(`${AS_USER} find etc -writable -print -o -name client -prune`)).toBe('');
    expect(await sh('find etc ! -uid 0')).toBe('');
    await expect(sh(`${AS_USER} ls etc/client`)).rejects.toThrow('Permission denied');
  });

  test('serves again after root backs it up and restores it', async () => {
    await sh(`install -d -o ${UID} backups; lastmile backup create backups/one --timeout 60
      lastmile backup create backups/series --keep 1 --timeout 60`);
    expect(await sh(`find backups ! -uid ${UID}`)).toBe('');
    await stop();
    await sh('rm -r data/state data/audit; cp -r backups/one closed');
    await expect(sh('lastmile restore closed --reason lost')).rejects.toThrow('who cannot read');
    await sh('mkdir -m 0700 data/audit');
    for (const words of ['restore backups/one', 'audit accept', 'cluster leave']) {
      await expect(sh(`lastmile ${words} --reason lost`)).rejects.toThrow(`install -d -m 0700 -o ${UID}`);
    }
    await sh('rmdir data/audit');
    const restored = await sh('lastmile restore backups/one --reason lost');
    const [origin] = /example\.org\S+restored-\w+/.exec(restored) ?? [];
    await sh(`sed -i 's|  origin: .*|  origin: ${origin}|' etc/lastmile.yaml`);
    expect(await sh(`find data ! -uid ${UID}`)).toBe('');
    await serve();
    expect(await sh('lastmile keys list --timeout 60')).toContain('orders/jwt');
  });
});

test.runIf(IS_ROOT)(
  'a pod serves under an assigned user id and fsGroup, also after a restart (needs root)',
  LIMIT,
  async () => {
    const command = '#!/bin/sh\nexec node /opt/lastmile/broker/main.ts "$@"\n';
    await using pod = new Pod({ build: REPOSITORY, command, agent: '' });
    await createToken(join(pod.volume('tmp'), 'tokens'));
    put(at('hsm-client/client.conf'), 'directories.tokendir = /tmp/tokens\n');
    put(
      at('cluster.jwks'),
      JSON.stringify({
        keys: [generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' })],
      }),
    );
    await sh(
      `${INIT} --for kubernetes --user auto --directory overlay --image hsm:1 --hsm-client hsm-client --env SOFTHSM2_CONF=/run/hsm/a/client.conf --jwks-file cluster.jwks`,
    );
    const manifests = kubectl(parent, ['kustomize', 'overlay']);
    const set = manifests.filter(({ kind }) => kind === 'StatefulSet');
    expect(violations('kubernetes.json', set)).toEqual([]);
    expect(JSON.stringify(set)).not.toMatch(/"(runAsUser|runAsGroup|fsGroup)":|"add":\["/);

    pod.apply(manifests);
    await expect(pod.start()).rejects.toThrow('would run as root');
    await sh(`cd ${pod.volume('')}; rm -r data/broker hsm/a`);

    // OpenShift's admission adds these two, and leaves the primary group at 0.
    pod.apply(edited(manifests, '"runAsNonRoot":true', `$&,"runAsUser":${UID},"fsGroup":${UID}`));
    const lastmile = (words: string) =>
      sh(`${pod.network.join(' ')} lastmile ${words} --instance overlay --timeout 60`);
    await pod.start();
    await lastmile('workload add billing --key billing/jwt --allow sign --kubernetes billing/api');
    const owned = kubectl(parent, ['kustomize', 'overlay/workloads/billing']);
    expect(owned.map(({ kind }) => kind)).toEqual(['ConfigMap']);
    expect(parse(readFileSync(at('overlay/workloads/billing/pod.yaml'), 'utf8')).spec).toMatchObject({
      securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } },
      containers: [{ securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } } }],
    });
    expect(await pod.stop()).toBe(0);
    await pod.start();
    expect(await lastmile('keys list')).toContain('billing/jwt');
    expect(usersIn(await lastmile('status --json'))).toEqual(new Set([UID]));
    await pod.stop();

    pod.apply(kubectl(parent, ['kustomize', join(SHIPPED, 'development')]));
    await expect(pod.start()).rejects.toThrow('a broker that ran without root');
    await sh(`cd ${pod.volume('data')}; mv broker/state .`);
    pod.apply(manifests);
    await expect(pod.start()).rejects.toThrow('a broker that ran as root');
  },
);
