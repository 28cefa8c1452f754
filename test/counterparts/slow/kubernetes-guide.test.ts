/** Follows docs/guides/install-kubernetes.md on a real Kubernetes node, with SoftHSM2 as the shared HSM. */

import { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { postgresPrograms } from '../../fakes/cluster/postgres.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { MICROMAMBA } from '../conda.ts';
import { counterpart, GCC } from '../support.ts';
import { KubernetesNode, type NodeDatabase } from './kubernetes/node.ts';

const GUIDE = 'docs/guides/install-kubernetes.md';
const KUBECTL = 'kubectl --namespace lastmile';
const IN_WORKLOAD = 'kubectl --namespace billing exec billing --';
const SIGN = 'lastmile sign billing/jwt /etc/hostname --encoding hex --timeout 120';
const PIN = 'pin-of-the-test';
/** The limit only ends a hang. */
const EVENTUALLY = { timeout: 600_000, interval: 2000 };

/** Prints the fingerprint of the certificate that a host serves. */
const SERVED_CERTIFICATE = `const socket = tls.connect({ host: process.argv[1], port: 7443, rejectUnauthorized: false }, () => {
  console.log(socket.getPeerCertificate().fingerprint256);
  process.exit();
})`;
/** Connects to the Service without retries, which would hide a refusal. */
const CONNECT_UNTIL_STOPPED = `(async () => {
  while (!fs.existsSync("/var/run/lastmile-key/stop")) {
    const socket = net.connect(7443, "lastmile.lastmile.svc");
    console.log(await events.once(socket, "connect").then(() => "connected", (error) => "failed: " + error.code));
    socket.destroy();
    await timers.promises.setTimeout(200);
  }
})()`;

counterpart('the Kubernetes guide on a real node', [MICROMAMBA, GCC], () => {
  let node: KubernetesNode;
  let database: NodeDatabase;
  let guide: Guide;
  let home: string;
  /** The process ID of each `kubectl port-forward`, by pod. */
  const forwards = new Map<string, string>();

  const sh = (commands: string): Promise<string> => node.sh(`cd ${home}\n${commands}`);
  const lastmile = (words: string): Promise<string> =>
    sh(`lastmile ${words} --instance overlay --timeout 120`);
  const rollout = (): Promise<string> => sh(`${KUBECTL} rollout status statefulset/lastmile`);
  const expectServing = (count: number) =>
    expect.poll(() => lastmile('status --all'), EVENTUALLY).toContain(`${count} of ${count} brokers`);
  const expectLog = (pod: string, text: string) =>
    expect
      .poll(async () => (await node.attempt(`${KUBECTL} logs ${pod} --all-containers`)).printed, EVENTUALLY)
      .toContain(text);
  const brokerStatus = async (pod: string) =>
    JSON.parse(await sh(`${KUBECTL} get pod ${pod} --output json`)).status.containerStatuses[0];

  /** Runs the guide's background command in place of the pod's earlier one, and waits until it listens. */
  async function forward(command: string): Promise<void> {
    const [pod = ''] = /lastmile-\d/.exec(command) ?? [];
    await endForward(pod);
    forwards.set(pod, await sh(`${command.replace(/&$/, `>${pod}.forward 2>&1 &`)} echo $!`));
    await expect.poll(() => sh(`cat ${pod}.forward`), EVENTUALLY).toContain('-> 7444');
  }

  async function endForward(pod: string): Promise<void> {
    const pid = forwards.get(pod);
    forwards.delete(pod);
    if (pid !== undefined) await sh(`kill ${pid} || true; tail --pid ${pid} --follow /dev/null`);
  }

  /** Provides what the guide requires: an empty token and database, and their files on a new workstation. */
  async function startFromNothing(name: string, initOptions = ''): Promise<void> {
    home = join(node.directory, name);
    mkdirSync(join(home, 'hsm-client'), { recursive: true });
    for (const pod of [...forwards.keys()]) await endForward(pod);
    await sh(`kubectl delete namespace lastmile billing --ignore-not-found
      rm -rf ${node.shared}/tokens
      ${postgresPrograms()}/psql --host /run/database --username postgres \
        --command 'DROP DATABASE lastmile WITH (FORCE)' --command 'CREATE DATABASE lastmile OWNER lastmile'`);
    await node.createToken('payments', PIN);
    writeFileSync(join(home, 'pin'), PIN, { mode: 0o600 });
    writeFileSync(join(home, 'passphrase'), 'the passphrase of the test', { mode: 0o600 });
    copyFileSync(join(node.shared, 'softhsm2.conf'), join(home, 'hsm-client/client.conf'));
    copyFileSync(database.passwordFile, join(home, 'database.password'));
    copyFileSync(database.caFile, join(home, 'database-ca.pem'));
    const reader = node.reader(home);
    guide = new Guide(GUIDE, {
      ...reader,
      env: { ...reader.env, LASTMILE_CA_PASSPHRASE_FILE: join(home, 'passphrase') },
      fill: {
        '/opt/hsm/lib/libpkcs11.so': `/usr/lib/softhsm/libsofthsm2.so --profile softhsm2 ${initOptions}`,
        HSM_CONF: 'SOFTHSM2_CONF',
      },
      instead: { [`${KUBECTL} port-forward`]: forward },
    });
  }

  /** Expects the workload to sign and connect without a failure for as long as `work` takes. */
  async function underLoad(work: () => Promise<void>): Promise<void> {
    const stop = '/var/run/lastmile-key/stop';
    await sh(`${IN_WORKLOAD} rm -f ${stop}`);
    const loads = [
      `sh -c 'until [ -e ${stop} ]; do ${SIGN} >/dev/null && echo signed || echo failed; done'`,
      `node -e '${CONNECT_UNTIL_STOPPED}'`,
    ].map((load) => node.attempt(`${IN_WORKLOAD} ${load}`));
    try {
      await work();
    } finally {
      await sh(`${IN_WORKLOAD} touch ${stop}`);
    }
    const outcomes = (await Promise.all(loads)).map(({ printed }) => [...new Set(printed.split('\n'))]);
    expect(outcomes).toEqual([['signed'], ['connected']]);
  }

  beforeAll(async () => {
    node = await KubernetesNode.start();
    await node.buildImages('softhsm');
    await node.tagImage('softhsm', 'registry.example.org/lastmile-hsm:0.10.0');
    // The overlay spreads its pods by this label.
    await node.sh('kubectl label node node --overwrite kubernetes.io/hostname=node');
    database = await node.startDatabase();
  }, 1_800_000);
  afterAll(() => node?.[Symbol.asyncDispose]());

  test('three brokers serve a pod by its service account after 10 commands', {
    timeout: 900_000,
  }, async () => {
    await startFromNothing('three');
    const commands = new Guide(GUIDE, { cwd: home }).take('Start three brokers');
    expect(commands.replaceAll('\\\n', '').split('\n')).toHaveLength(10);
    expect(await guide.follow('Start three brokers')).toMatch(/^[0-9a-f]{128}$/m);
    await expectServing(3);
    await lastmile('audit verifier-key --out log.vkey');
    expect(await lastmile('audit verify --verifier-key @log.vkey')).toMatch(/^result: +valid$/m);
  });

  test('a broker without root signs in namespaces that enforce the restricted profile', {
    timeout: 900_000,
  }, async () => {
    const uid = 1_000_680_000;
    await startFromNothing('restricted', `--user ${uid}`);
    await sh(`chown -R ${uid} ${node.shared}/tokens
      kubectl create namespace billing
      kubectl label namespace billing pod-security.kubernetes.io/enforce=restricted`);
    await guide.next('Start one broker');
    const signs = () =>
      expect.poll(() => sh(`${IN_WORKLOAD} ${SIGN}`), EVENTUALLY).toMatch(/^[0-9a-f]{128}$/m);
    await signs();
    const ordinary = await node.attempt(`${KUBECTL} run ordinary --image pause:1 --dry-run=server`);
    expect(ordinary.printed).toContain('violates PodSecurity "restricted');
    expect(await lastmile('status')).toContain(`all processes are user id ${uid}`);
    await sh(`${KUBECTL} delete pod lastmile-0`);
    await signs();
  });

  describe('from one broker to three', { timeout: 900_000 }, () => {
    let publicKey: string;

    test('one broker serves the pod, and a second pod refuses to run', async () => {
      await startFromNothing('one');
      await guide.next('Start one broker');
      await expect.poll(() => sh(`${IN_WORKLOAD} ${SIGN}`), EVENTUALLY).toMatch(/^[0-9a-f]{128}$/m);
      publicKey = await sh(`${IN_WORKLOAD} lastmile public-key billing/jwt`);
      await lastmile('audit verifier-key --out log.vkey');
      await sh(`${KUBECTL} scale statefulset/lastmile --replicas 2`);
      await expectLog('lastmile-1', 'this overlay has one broker and no database');
      await sh(`${KUBECTL} scale statefulset/lastmile --replicas 1`);
    });

    test('deleting the overlay and applying it again keeps the keys and the audit log', async () => {
      await sh(`kubectl delete --kustomize overlay; kubectl apply --kustomize overlay
        ${KUBECTL} rollout status statefulset/lastmile`);
      await forward(`${KUBECTL} port-forward lastmile-0 7443 7444 &`);
      await expect
        .poll(() => sh(`${IN_WORKLOAD} lastmile public-key billing/jwt`), EVENTUALLY)
        .toBe(publicKey);
      expect(await lastmile('audit verify --verifier-key @log.vkey')).toMatch(/^result: +valid$/m);
    });

    test('the cluster keeps the broker’s keys, policy and audit log', async () => {
      await guide.next('Grow from one broker to three');
      await guide.next('Check the cluster');
      await sh(`${IN_WORKLOAD} ${SIGN}`);
      expect(await sh(`${IN_WORKLOAD} lastmile public-key billing/jwt`)).toBe(publicKey);
      expect(await lastmile('audit verify --verifier-key @log.vkey')).toMatch(/^result: +valid$/m);
    });

    test('a broker sees only its own cluster key', async () => {
      const found = await sh(
        `${KUBECTL} exec lastmile-1 -- sh -c 'grep -rl "PRIVATE KEY" /run /etc/lastmile; cat /run/member/key'`,
      );
      const own = readFileSync(join(home, 'overlay/secrets/members/lastmile-1.key'), 'utf8').trim();
      expect(
        found
          .split('\n')
          .filter((line) => /^\/(run|etc)\//.test(line))
          .sort(),
      ).toEqual(['/run/member/key', expect.stringMatching(/^\/run\/tls\/.*tls\.key$/)]);
      expect(found).toContain(own);
    });

    test('every broker serves a renewed certificate without a restart', async () => {
      const fingerprint = () =>
        new X509Certificate(readFileSync(join(home, 'overlay/secrets/tls/tls.crt'))).fingerprint256;
      const old = fingerprint();
      const pods = ['lastmile-0', 'lastmile-1', 'lastmile-2'];
      const before = await Promise.all(pods.map(brokerStatus));
      await underLoad(async () => {
        await guide.next('Renew the certificates');
        expect(fingerprint()).not.toBe(old);
        for (const pod of pods) {
          const served = `${IN_WORKLOAD} node -e '${SERVED_CERTIFICATE}' ${pod}.lastmile-pods.lastmile.svc`;
          await expect.poll(() => sh(served), EVENTUALLY).toBe(fingerprint());
        }
      });
      expect(await Promise.all(pods.map(brokerStatus))).toEqual(before);
    });

    test('no request fails while a pod is deleted, a volume is lost and its broker is replaced', async () => {
      await underLoad(async () => {
        await sh(`${KUBECTL} delete pod lastmile-1`);
        await rollout();
        await sh(`${KUBECTL} delete persistentvolumeclaim/data-lastmile-2 pod/lastmile-2`);
        await expectLog('lastmile-2', 'the cluster already knows example.org/lastmile/3');
        await guide.next('Replace a broker');
        await expectServing(3);
      });
    });

    test('scaling adds no member, and `cluster add` and `cluster remove` do', async () => {
      await sh(`${KUBECTL} scale statefulset/lastmile --replicas 4`);
      await expectLog('lastmile-3', 'lastmile cluster add --pod lastmile-3');
      await expectServing(3);
      await guide.next('Add or remove a broker');
      await expectServing(4);
      await guide.next('Add or remove a broker');
      await sh(`${KUBECTL} wait --for delete pod/lastmile-3 --timeout 10m`);
      await expectServing(3);
      expect(guide.without('Start three brokers').without('Use another CA').left()).toEqual([]);
    });

    test('the kubelet restarts a hung broker within two minutes', async () => {
      const { restartCount } = await brokerStatus('lastmile-1');
      // The broker is the only child of the container's init process.
      await sh(`${KUBECTL} exec lastmile-1 -- sh -c 'kill -STOP $(cat /proc/1/task/1/children)'`);
      const hungAt = Date.now();
      await expect
        .poll(() => brokerStatus('lastmile-1'), EVENTUALLY)
        .toMatchObject({
          restartCount: restartCount + 1,
          ready: true,
        });
      const { lastState } = await brokerStatus('lastmile-1');
      expect(Date.parse(lastState.terminated.finishedAt) - hungAt).toBeLessThan(120_000);
      await expectServing(3);
    });
  });
});
