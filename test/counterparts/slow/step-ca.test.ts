/** Follows the step-ca section of docs/guides/certificates-without-spire.md with a real step-ca and a production broker under load. */

import { spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connect, type LastmileClient } from '../../../broker/client/client.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { freePorts } from '../../fakes/network/free-port.ts';
import { built, counterpart, GO, must } from '../support.ts';

const VERSION = 'v0.31.0';
const PROGRAMS = ['github.com/smallstep/certificates/cmd/step-ca', 'github.com/smallstep/cli/cmd/step'];
const JQ = { what: 'jq', from: 'Debian: apt-get install jq' };
const PATIENTLY = { interval: 500, timeout: 120_000 };
/** Certificates expire during the test, so only the daemons can keep the load running. */
const SHORT_LIFETIMES = {
  '"24h"': '"90s", minTLSCertDuration: "90s"',
  '--expires-in 16h': '--expires-in 70s',
};

let cwd: string;
let guide: Guide;
let broker: RunningInstance;
let load: Awaited<ReturnType<typeof startLoad>>;
/** The function that stops each running service, by its command. */
const services = new Map<string, () => Promise<unknown>>();

const at = (name: string) => join(cwd, name);
const certificate = (name: string) => new X509Certificate(readFileSync(at(`${name}.pem`)));
const sign = (client: LastmileClient) => client.sign({ key: 'orders/jwt', algorithm: 'ES256', message: 'x' });

async function sh(command: string): Promise<string> {
  const { code, printed } = await guide.run(command);
  expect(code, `${command}\n${printed}`).toBe(0);
  return printed;
}

/** Only the CA's machine has step's configuration and the provisioner's password. */
const moveTo = (machine: 'ca' | 'host') =>
  sh(`export STEPPATH=${at(`step-${machine}`)}; unset STEP_PROVISIONER_PASSWORD_FILE`);

async function startService(command: string): Promise<void> {
  const child = spawn('bash', ['-c', `${await sh('export -p')}\nexec ${command}`], {
    cwd,
    env: {},
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  const closed = once(child, 'close');
  services.set(command, () => {
    child.kill();
    return closed;
  });
}

function connectWith(name: string): Promise<LastmileClient> {
  return connect({
    target: `127.0.0.1:${broker.workloadsPort}`,
    brokerId: 'spiffe://example.org/lastmile/broker',
    svid: {
      certificateFile: at(`${name}.pem`),
      keyFile: at(`${name}_key.pem`),
      trustBundleFile: at('orders/svid/svid_bundle.pem'),
    },
    deadlineMs: 30_000,
    // A retry would hide a failed request.
    maxAttempts: 1,
  });
}

async function signOnce(name: string) {
  await using client = await connectWith(name);
  return await sign(client);
}

/** Signs on a lasting client, and on new ones, which verify the broker's current certificate. */
async function startLoad() {
  const client = await connectWith('orders/client/orders');
  const failures: unknown[] = [];
  let rounds = 0;
  let isRunning = true;
  const running = (async () => {
    while (isRunning) {
      const requests = [sign(client), sign(client), signOnce('orders/client/orders')];
      await Promise.all(requests.map((request) => request.catch((error) => failures.push(error))));
      rounds++;
      await sleep(100);
    }
    await client.close();
  })();
  return {
    async expectNoFailure() {
      const before = rounds;
      await expect.poll(() => rounds, PATIENTLY).toBeGreaterThan(before + 12);
      expect(failures).toEqual([]);
    },
    stop() {
      isRunning = false;
      return running;
    },
  };
}

async function setUp(): Promise<void> {
  const programs = await built(`step-ca-${VERSION}`, [], async (place) => {
    for (const program of PROGRAMS)
      await must('go', ['install', `${program}@${VERSION}`], { env: { CGO_ENABLED: '0', GOBIN: place } });
  });
  cwd = mkdtempSync(join(tmpdir(), 'lastmile-step-ca-'));
  const port = await freePorts();
  const caAddress = `127.0.0.1:${await freePorts()}`;
  guide = new Guide('docs/guides/certificates-without-spire.md', {
    cwd,
    env: {
      PATH: programs + delimiter + process.env.PATH,
      HOME: cwd,
      LASTMILE_INSTANCE: at('etc'),
      LASTMILE_CA_PASSPHRASE_FILE: at('passphrase'),
    },
    fill: {
      ...SHORT_LIFETIMES,
      '/etc/lastmile': at('etc'),
      '/etc/orders': at('orders'),
      '10.0.0.5:9000': caAddress,
      'ca.example.org:9000': caAddress,
      'ca.example.org': '127.0.0.1',
    },
    instead: { 'step-ca ': startService, 'sh renew.sh ': startService },
  });
  await sh(`chmod 755 .; mkdir tokens; echo "directories.tokendir = $PWD/tokens" >hsm.conf
    SOFTHSM2_CONF=hsm.conf softhsm2-util --init-token --free --label a --pin 123456 --so-pin 12345678
    chown -R 64010:64010 tokens; chmod 644 hsm.conf; umask 077; echo 123456 >pin
    for file in passphrase ca.password provisioner.password; do echo "the secret in $file" >$file; done`);
  await sh(`lastmile init --production --own-ca --directory etc --data data --administrator spiffe://example.org/human/alice \
    --listen 127.0.0.1 --workloads-port ${port} --control-port ${port + 1} --module /usr/lib/softhsm/libsofthsm2.so \
    --label a --sessions 2 --env SOFTHSM2_CONF=${cwd}/hsm.conf --pin-file pin`);
  broker = await serveInstance({ parent: cwd, directory: at('etc') });
  await sh('lastmile workload add orders --key orders/jwt --allow sign');
  await sh('mkdir orders; (cd etc; cp --parents client/orders* svid/svid_bundle.pem ../orders)');
  load = await startLoad();
}

async function tearDown(): Promise<void> {
  await load?.stop();
  await Promise.all([...services.values()].map((stop) => stop()));
  await broker?.stop();
  if (cwd) rmSync(cwd, { recursive: true, force: true });
}

counterpart('step-ca', [GO, JQ], () => {
  describe.runIf(process.getuid?.() === 0)('with a production broker', { timeout: 300_000 }, () => {
    let firstExpiry: number;
    beforeAll(setUp);
    afterAll(tearDown);

    test('the move from the bootstrap CA fails no request', async () => {
      await moveTo('ca');
      await guide.follow('1. Start step-ca');
      await expect.poll(() => sh('step ca health'), PATIENTLY).toContain('ok');
      await guide.follow('2. Trust both roots');
      await load.expectNoFailure();
      await guide.next('3. Enrol');
      await moveTo('host');
      await guide.next('3. Enrol');
      firstExpiry = certificate('orders/client/orders').validToDate.getTime();
      await guide.follow('4. Start the renewal');
      await load.expectNoFailure();

      const since = new Date().toISOString();
      expect(await guide.next('5. Remove the bootstrap')).toContain('workload/orders');
      expect(await sh(`lastmile audit impact --ca bootstrap.pem --since ${since}`)).not.toContain(
        'workload/orders',
      );
      await guide.next('5. Remove the bootstrap');
      await load.expectNoFailure();
      await expect(signOnce('etc/client/orders')).rejects.toMatchObject({ reason: 'SVID_UNTRUSTED' });
    });

    test('a workload and a person from step-ca are added without the bootstrap CA', async () => {
      await sh('rm -r lastmile-ca');
      await moveTo('ca');
      for (const name of ['billing', 'erin'])
        await sh(`step ca certificate ${name} etc/client/${name}.pem etc/client/${name}_key.pem \
          --san spiffe://example.org/new/${name} --provisioner-password-file provisioner.password`);
      await sh('lastmile workload add billing --key orders/jwt --allow sign');
      await signOnce('etc/client/billing');
      await sh('lastmile client add erin --role auditors');
      expect(
        await sh('lastmile audit query --workload spiffe://example.org/new/billing --as erin'),
      ).toContain('orders/jwt');
    });

    test('the daemons keep the broker, the workload and the administrator working after their first certificates expire', async () => {
      await expect.poll(Date.now, PATIENTLY).toBeGreaterThan(firstExpiry);
      await load.expectNoFailure();
      await sh('lastmile freezes');
    });

    test('the compromise steps stop a thief who has renewed and changed keys, and restore the owner', async () => {
      await load.stop();
      await moveTo('host');
      await sh(`cp orders/client/orders_key.pem renewed_key.pem
        step ca renew orders/client/orders.pem renewed_key.pem --out renewed.pem`);
      await using connected = await connectWith('renewed');
      await sign(connected);
      await guide.next('Revoke at step-ca');
      // The broker never sees these two keys. A revocation by the thief must not stop the script.
      for (const name of ['rekeyed', 'revoked'])
        await sh(
          `step ca rekey renewed.pem renewed_key.pem --out-cert ${name}.pem --out-key ${name}_key.pem`,
        );
      await sh('step ca revoke --cert revoked.pem --key revoked_key.pem');

      await moveTo('ca');
      await guide.next('Revoke at step-ca');
      await moveTo('host');
      await services.get(`sh renew.sh ${at('orders')}/client/orders`)!();
      await guide.follow('Revoke at step-ca');

      await expect(sign(connected)).rejects.toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
      for (const name of ['renewed', 'rekeyed', 'revoked']) {
        await expect(signOnce(name)).rejects.toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
        const rekey = await guide.run(
          `step ca rekey ${name}.pem ${name}_key.pem --out-cert x.pem --out-key x.key`,
        );
        expect(rekey).toMatchObject({ code: 1, printed: expect.stringMatching(/revoked|authorization/) });
      }
      const serial = () => certificate('orders/client/orders').serialNumber;
      await expect.poll(serial, PATIENTLY).not.toBe(serial());
      await signOnce('orders/client/orders');
      expect(() => guide.take('step-ca')).toThrow('no block left');
    });
  });
});
