import { spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, readProfile, status, workload } from '../../fakes/instance/instance-clients.ts';
import { goExample } from '../go-program.ts';
import { counterpart, GCC, GO, put, run } from '../support.ts';
import { buildSpire, IDENTITIES, SpiffeHelper, Spire } from './spire.ts';

const MESSAGE = Buffer.from('a message');

counterpart(
  'a broker and clients whose SVIDs come from a real SPIRE and expire after one minute',
  [GO, GCC],
  () => {
    let go: string;
    let spire: Spire;
    let helper: SpiffeHelper;
    let instance: RunningInstance;
    let svids: string;
    let scratch: string;
    beforeAll(async () => {
      go = await goExample();
      scratch = await mkdtemp(join(tmpdir(), 'lastmile-svid-'));
      spire = await Spire.start(await buildSpire());
      instance = await startInstance({
        prepare: async (directory) => {
          svids = join(directory, 'spire');
          await mkdir(svids);
          helper = new SpiffeHelper(spire, svids);
          // The agent fetches its entries every five seconds.
          while (new Set(await helper.once().catch(() => [])).size < Object.keys(IDENTITIES).length)
            await pause(500);
          const file = join(directory, 'lastmile.yaml');
          const text = (await readFile(file, 'utf8'))
            .replace('trust_bundle: pki/ca.crt', 'trust_bundle: spire/bundle.pem')
            .replace('certificate: pki/broker.crt', 'certificate: spire/broker.pem')
            .replace('key: pki/broker.key', 'key: spire/broker.key');
          expect(text.match(/: spire\//g)).toHaveLength(3);
          await writeFile(file, text);
        },
      });
      for (const name of ['payments', 'operator', 'auditor'] as const) {
        const profile = {
          ...readProfile(instance, name),
          certificate: `spire/${name}.pem`,
          key: `spire/${name}.key`,
          trustBundle: 'spire/bundle.pem',
        };
        await put(join(instance.directory, 'client', `${name}.json`), JSON.stringify(profile));
      }
      helper.start();
    });
    afterAll(async () => {
      await helper?.stop();
      await instance?.stop();
      await spire?.stop();
      if (scratch !== undefined) await rm(scratch, { recursive: true });
    });

    const target = (): string => `127.0.0.1:${instance.workloadsPort}`;
    const certificateOf = async (name: string, directory = svids): Promise<X509Certificate> =>
      new X509Certificate(await readFile(join(directory, `${name}.pem`)));

    /** Signs sequentially with the SDK until `done`, and returns the count. Any failure fails the test. */
    async function signUntil(client: LastmileClient, done: () => Promise<boolean>): Promise<number> {
      let isOver = false;
      const watching = (async () => {
        while (!(await done())) await pause(250);
      })().finally(() => {
        isOver = true;
      });
      let count = 0;
      // A rejection surfaces at the final await.
      watching.catch(() => undefined);
      while (!isOver) {
        await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: MESSAGE });
        count++;
      }
      await watching;
      return count;
    }

    /** Returns the certificate that the broker presents to a new connection. */
    async function shownCertificate(): Promise<X509Certificate | undefined> {
      const socket = connectTls({
        host: '127.0.0.1',
        port: instance.workloadsPort,
        ALPNProtocols: ['h2'],
        ca: await readFile(join(svids, 'bundle.pem')),
        checkServerIdentity: () => undefined,
      });
      socket.on('error', () => undefined);
      await once(socket, 'secureConnect');
      const certificate = socket.getPeerX509Certificate();
      socket.destroy();
      return certificate;
    }

    /** Copies the current SVIDs to a directory that the Go client can use as an instance. */
    async function snapshot(name: string): Promise<string> {
      const directory = join(scratch, name);
      await helper.copy(directory);
      const [certificate, key, trustBundle] = ['payments.pem', 'payments.key', 'bundle.pem'];
      const profile = {
        ...readProfile(instance, 'payments'),
        target: target(),
        certificate,
        key,
        trustBundle,
      };
      await put(join(directory, 'client/payments.json'), JSON.stringify(profile));
      return directory;
    }

    const goSigns = (directory: string) =>
      run(go, ['payments', 'payments/jwt'], { input: MESSAGE, env: { LASTMILE_INSTANCE: directory } });

    /**
     * True if the broker sends HTTP/2 SETTINGS. In TLS 1.3, that is the first sign that it accepted the client
     * certificate.
     */
    async function opensslIsAccepted(directory: string): Promise<boolean> {
      const file = (name: string): string => join(directory, name);
      const identity = [
        '-cert',
        file('payments.pem'),
        '-key',
        file('payments.key'),
        '-CAfile',
        file('bundle.pem'),
      ];
      const openssl = spawn(
        'openssl',
        ['s_client', '-quiet', '-alpn', 'h2', '-connect', target(), ...identity],
        {
          stdio: ['pipe', 'pipe', 'ignore'],
        },
      );
      const closed = once(openssl, 'close');
      let said = Buffer.alloc(0);
      openssl.stdout.on('data', (chunk: Buffer) => {
        said = Buffer.concat([said, chunk]);
        if (said.length >= 9) openssl.kill();
      });
      await closed;
      // The header of a frame of type SETTINGS (4), on stream 0 (RFC 9113, sections 4.1 and 6.5).
      return said.length >= 9 && said.subarray(3, 9).equals(Buffer.from('040000000000', 'hex'));
    }

    test('authenticates workloads, operators and the broker with Go, OpenSSL and SDK clients', async () => {
      const now = await snapshot('first');
      expect(await goSigns(now)).toMatchObject({ code: 0 });
      expect(await opensslIsAccepted(now)).toBe(true);
      await using admin = await operator(instance);
      expect((await status(admin)).state).toBe('serving');
    });

    test('renews the client and broker SVIDs twice without a failed signature', async () => {
      await using client = await workload(instance, 'payments');
      const seen = new Set<string>();
      const brokers = new Set<string>();
      const count = await signUntil(client, async () => {
        seen.add(String(client.svid.notAfter.getTime()));
        brokers.add((await shownCertificate())?.fingerprint256 ?? '');
        return seen.size >= 3 && brokers.size >= 3;
      });
      expect(count).toBeGreaterThan(100);
      expect(instance.output()).not.toContain('"msg":"a file was rejected');
    }, 180_000);

    test('rotates the CA under load, and then rejects SVIDs from the old CA', async () => {
      await using client = await workload(instance, 'payments');
      const former = await spire.authority('Active');
      await spire.server('localauthority', 'x509', 'prepare');
      await spire.server(
        'localauthority',
        'x509',
        'activate',
        '-authorityID',
        await spire.authority('Prepared'),
      );
      // Wait for an SVID from the old CA that will stay valid for the rest of the test.
      const isYoung = async (): Promise<boolean> =>
        Date.parse((await certificateOf('payments')).validFrom) > Date.now() - 20_000;
      await signUntil(client, isYoung);
      const old = await snapshot('old');
      const { issuer } = await certificateOf('payments', old);

      // Tainting makes agents renew immediately.
      await spire.server('localauthority', 'x509', 'taint', '-authorityID', former);
      const names = Object.keys(IDENTITIES);
      await signUntil(client, async () => {
        const issuers = await Promise.all(names.map(async (name) => (await certificateOf(name)).issuer));
        return issuers.every((now) => now !== issuer) && (await shownCertificate())?.issuer !== issuer;
      });
      await spire.server('localauthority', 'x509', 'revoke', '-authorityID', former);
      await signUntil(client, async () => {
        const roots =
          (await readFile(join(svids, 'bundle.pem'), 'utf8')).match(/-----BEGIN CERTIFICATE-----/g) ?? [];
        return roots.length === 1 && !(await opensslIsAccepted(old));
      });
      expect(Date.parse((await certificateOf('payments', old)).validTo)).toBeGreaterThan(Date.now());
      // Give the client the new roots, so that the rejection comes from the broker.
      await writeFile(join(old, 'bundle.pem'), await readFile(join(svids, 'bundle.pem')));

      const now = await snapshot('now');
      expect(await opensslIsAccepted(now)).toBe(true);
      expect(await goSigns(now)).toMatchObject({ code: 0 });
      await using admin = await operator(instance);
      const before = (await status(admin)).refusedHandshakes['untrusted'] ?? 0;
      expect(await goSigns(old)).toMatchObject({
        code: 1,
        stderr: expect.stringContaining('SVID_UNTRUSTED'),
      });
      expect(await opensslIsAccepted(old)).toBe(false);
      await expect
        .poll(async () => (await status(admin)).refusedHandshakes['untrusted'] ?? 0, { timeout: 30_000 })
        .toBeGreaterThanOrEqual(before + 2);
      await using auditor = await operator(instance, 'auditor');
      expect(await entries(auditor, { kind: 'software-generation' })).not.toEqual([]);
    }, 240_000);
  },
);
